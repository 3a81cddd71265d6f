package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/lib/version"
)

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of skep",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			line := fmt.Sprintf("skep version %s (%s) %s %s/%s", version.Version, version.Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			if at := version.BuildTime(); at != "" {
				line += " " + at
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), line)
			return err
		},
	}
}
