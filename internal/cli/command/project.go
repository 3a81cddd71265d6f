package command

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/deploy/composefile"
)

// This file lets the commands about data know the project's folder. The folder only supplies a name that the command line
// lacks. A command that takes all stacks without a name does so in any folder, because scripts rely on that.

// Project returns the project of the current directory. Its name is empty if there is none.
func Project(cmd *cobra.Command) (composefile.Outline, error) {
	project, err := composefile.ReadOutline(cmp.Or(cmd.Context(), context.Background()), composefile.Options{Environ: os.Environ()})
	if errors.Is(err, composefile.ErrNoProject) {
		return composefile.Outline{}, nil
	}
	return project, err
}

// ProjectStack returns the stack of the current directory's project, or "".
//
// A script whose variable is empty must not lose the data of the stack in whose folder it happens to run. So a command that
// would ask in a terminal gets the name only there, or with --yes or --dry-run.
func ProjectStack(cmd *cobra.Command) (string, error) {
	project, err := Project(cmd)
	if err != nil || project.Name == "" {
		return "", err
	}
	yes, flagErr := cmd.Flags().GetBool("yes")
	if flagErr == nil && !yes && !IsDryRun(cmd) && !screen.IsTerminal(cmd.InOrStdin()) {
		return "", Usagef("without a terminal, name the stack with --stack %s, or add --yes", project.Name)
	}
	return project.Name, nil
}

// WithStackFlag adds --stack to a command whose arguments are stacks. The flag counts as its first argument.
func WithStackFlag(cmd *cobra.Command) *cobra.Command {
	stack := cmd.Flags().String("stack", "", "same as the argument `STACK`")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("stack") {
			return run(cmd, args)
		}
		if *stack == "" {
			return Usagef("--stack needs the name of a stack")
		}
		return run(cmd, append([]string{*stack}, args...))
	}
	return cmd
}
