package stackcmd

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestStreams_leaveTheInputAloneWithoutInteractive(t *testing.T) {
	for flag, want := range map[string]string{"-T": "rest", "-it": "rest", "--interactive=false": ""} {
		var f processFlags
		cmd := &cobra.Command{}
		f.addProcessFlags(cmd, nil)
		cmd.SetIn(strings.NewReader("rest"))
		if err := cmd.ParseFlags([]string{flag}); err != nil {
			t.Fatal(err)
		}
		c, _ := f.streams(cmd, nil)
		if got, _ := io.ReadAll(c.In); string(got) != want {
			t.Errorf("%s: the process reads %q, want %q", flag, got, want)
		}
	}
}
