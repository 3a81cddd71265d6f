package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/skep/skep/internal/lib/durable"
)

// ArchiveOutput is where a command writes an archive.
type ArchiveOutput struct {
	stdout io.Writer
	path   string // empty for stdout
}

// WithArchiveOutput adds the flag that ArchiveOutputOf reads.
func WithArchiveOutput(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringP("output", "o", "", "write to this `FILE` instead of the standard output")
	return cmd
}

// ArchiveOutputOf returns the output of a command, or an error if that cannot take an archive.
func ArchiveOutputOf(cmd *cobra.Command) (ArchiveOutput, error) {
	o := ArchiveOutput{stdout: cmd.OutOrStdout(), path: cmd.Flag("output").Value.String()}
	if o.path == "-" {
		o.path = ""
	}
	if o.path == "" {
		if f, isFile := o.stdout.(*os.File); isFile && term.IsTerminal(int(f.Fd())) {
			return o, errors.New("the archive would go to the terminal: redirect it, or use --output")
		}
		return o, nil
	}
	if info, err := os.Lstat(o.path); err == nil && !info.Mode().IsRegular() {
		return o, fmt.Errorf("%s is not a regular file: name one, or redirect the standard output", o.path)
	}
	if _, err := os.Stat(filepath.Dir(o.path)); err != nil {
		return o, fmt.Errorf("cannot write %s: %w", o.path, err)
	}
	return o, nil
}

// Write calls write with the output. A file is replaced only if write succeeds, and is on disk then.
func (o ArchiveOutput) Write(write func(io.Writer) error) error {
	if o.path == "" {
		return write(o.stdout)
	}
	return durable.Write(o.path, 0o600, write)
}
