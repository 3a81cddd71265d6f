package logbroker

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestBuffer_countsAttributesToo(t *testing.T) {
	b := newBuffer()
	large := []*swarmv1.LogMessage{{Attrs: []*swarmv1.LogAttr{{Value: strings.Repeat("x", maxBuffer)}}}}
	if err := b.put(t.Context(), large); err != nil {
		t.Fatal(err)
	}
	if space, _ := b.tryPut(large, 0); space == nil {
		t.Errorf("a buffer with %d bytes of attributes takes more", maxBuffer)
	}
}
