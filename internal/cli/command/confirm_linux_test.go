package command

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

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

func confirmLoss(t *testing.T, in io.Reader) error {
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetIn(in)
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	return ConfirmLoss(cmd, "Final.")
}

func TestConfirmLoss_asksOnceAtATerminal(t *testing.T) {
	for typed, want := range map[string]error{"y\n": nil, "n\ny\n": errDeclined} {
		if err := confirmLoss(t, terminaltest.New(t, typed)); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", typed, err, want)
		}
	}
}

func TestConfirmLoss_givesUpOnASilentInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, keyboard := io.Pipe()
		defer keyboard.Close()
		if err := confirmLoss(t, in); !errors.Is(err, errNeedsYes) {
			t.Errorf("got %v", err)
		}
	})
}

// inputs returns a pipe, a socket and a file that each have a text.
func inputs(t *testing.T, text string) []*os.File {
	pipe, pipeEnd, pipeErr := os.Pipe()
	sockets, socketErr := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	fileEnd, createErr := os.Create(filepath.Join(t.TempDir(), "script"))
	if err := errors.Join(pipeErr, socketErr, createErr); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(fileEnd.Name())
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []*os.File{pipeEnd, os.NewFile(uintptr(sockets[1]), "end"), fileEnd} {
		_, err := end.WriteString(text)
		if err := errors.Join(err, end.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return []*os.File{pipe, os.NewFile(uintptr(sockets[0]), "socket"), file}
}

func TestConfirmLoss_readsOnlyAnAnswerWithoutATerminal(t *testing.T) {
	for _, tc := range []struct {
		input, rest string
		want        error
	}{
		{"y\necho next\n", "echo next\n", nil},
		{"YES\r\n", "", nil},
		{"yes", "", nil},
		{"n\ny\n", "y\n", errNeedsYes},
		{"", "", errNeedsYes},
		{"yes | rm -i old\ny\n", "yes | rm -i old\ny\n", errNeedsYes},
		{"test $? = 0 || exit\n", "test $? = 0 || exit\n", errNeedsYes},
	} {
		for _, in := range inputs(t, tc.input) {
			err := confirmLoss(t, in)
			rest, readErr := io.ReadAll(in)
			if err := errors.Join(readErr, in.Close()); err != nil {
				t.Fatal(err)
			}
			if !errors.Is(err, tc.want) || string(rest) != tc.rest {
				t.Errorf("%q in %s: got %v, with %q left", tc.input, in.Name(), err, rest)
			}
		}
	}
}
