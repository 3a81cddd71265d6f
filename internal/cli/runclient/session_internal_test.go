package runclient

import (
	"errors"
	"strings"
	"testing"
)

func TestDemultiplex_failsUnlessTheStreamEndsBetweenFrames(t *testing.T) {
	const first, second = "\x01\x00\x00\x00\x00\x00\x00\x03out", "\x02\x00\x00\x00\x00\x00\x00\x03err"
	var stdout, stderr strings.Builder
	err := demultiplex(&stdout, &stderr, strings.NewReader(first+second))
	if err != nil || stdout.String() != "out" || stderr.String() != "err" {
		t.Errorf("got %q, %q, %v", &stdout, &stderr, err)
	}
	for _, rest := range []string{second[:4], second[:8], second[:10], "\x03" + second[1:]} {
		if err := demultiplex(&stdout, &stderr, strings.NewReader(first+rest)); !errors.Is(err, errLost) {
			t.Errorf("%q: got %v", rest, err)
		}
	}
}
