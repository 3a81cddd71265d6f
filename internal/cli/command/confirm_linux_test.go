package command

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/testing/terminaltest"
)

func TestConfirm_asksOnlyAtATerminal(t *testing.T) {
	for _, tc := range []struct {
		name string
		in   io.Reader
		want error
		asks bool
	}{
		{"yes", terminaltest.New(t, "Yes\n"), nil, true},
		{"no", terminaltest.New(t, "n\n"), errDeclined, true},
		{"no answer", terminaltest.New(t, "\n"), errDeclined, true},
		{"the end of the input", terminaltest.New(t, "\x04"), errDeclined, true},
		{"no terminal", strings.NewReader("n\n"), nil, false},
	} {
		var out strings.Builder
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		cmd.SetIn(tc.in)
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		err := Confirm(cmd, "Final.")
		asks := strings.Contains(out.String(), "Go on?")
		if !errors.Is(err, tc.want) || asks != tc.asks || !strings.HasPrefix(out.String(), "Final.\n") {
			t.Errorf("%s: got %v after %q", tc.name, err, out.String())
		}
	}
}

func TestConfirm_doesNotAskWithYes(t *testing.T) {
	var out strings.Builder
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error { return Confirm(cmd, "Final.") }}
	AddYesFlag(cmd)
	cmd.SetArgs([]string{"--yes"})
	cmd.SetIn(terminaltest.New(t, "n\n"))
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	if err := cmd.ExecuteContext(t.Context()); err != nil || out.String() != "Final.\n" {
		t.Errorf("got %v after %q", err, &out)
	}
}
