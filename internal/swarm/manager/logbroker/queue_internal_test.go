package logbroker

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestQueue_countsAttributesToo(t *testing.T) {
	var q queue
	q.push(entry{message: &swarmv1.LogMessage{Attrs: []*swarmv1.LogAttr{{Value: strings.Repeat("x", maxQueue)}}}})
	if !q.full() {
		t.Errorf("a queue with %d bytes of attributes takes more", maxQueue)
	}
}
