package cli

import (
	"strings"
	"testing"
)

func TestUserAdd_writesNoKeyToATerminal(t *testing.T) {
	err := addScripted(t, &scriptedManager{"200 {}"}, terminalWith(t, ""), "")
	if err == nil || !strings.Contains(err.Error(), "not for a terminal") {
		t.Errorf("got %v", err)
	}
}
