package swarmcmd

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/terminaltest"
)

func TestUserAdd_writesNoKeyToATerminal(t *testing.T) {
	err := addScripted(t, &scriptedManager{"200 {}"}, terminaltest.New(t, ""), "")
	if err == nil || !strings.Contains(err.Error(), "not for a terminal") {
		t.Errorf("got %v", err)
	}
}
