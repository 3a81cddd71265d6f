package command

import (
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// ErrNoTerminal is returned by AskPassword if the input is not a terminal.
var ErrNoTerminal = errors.New("the input is not a terminal")

// AskPassword reads a line from the terminal without showing it. Raw mode lets Ctrl-C end the question, with an error.
func AskPassword(cmd *cobra.Command, prompt string) (string, error) {
	in, _ := cmd.InOrStdin().(*os.File) // nil has an invalid descriptor
	state, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return "", ErrNoTerminal
	}
	defer func() { _ = term.Restore(int(in.Fd()), state) }()
	terminal := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{byteReader{in}, cmd.ErrOrStderr()}, "")
	return terminal.ReadPassword(prompt)
}

// byteReader reads one byte at a time, so that the input after the password is left for the next question.
type byteReader struct{ in io.Reader }

func (r byteReader) Read(p []byte) (int, error) { return r.in.Read(p[:min(len(p), 1)]) }
