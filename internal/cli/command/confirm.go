package command

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/screen"
)

var errDeclined = errors.New("canceled; nothing was changed")

// Confirm prints a warning. If [CanAsk] is true, it then returns an error unless the user agrees to go on.
func Confirm(cmd *cobra.Command, warning string) error {
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), warning); err != nil {
		return err
	}
	if !CanAsk(cmd) {
		return nil
	}
	// The output may go to a file, and the user has to see the question.
	fmt.Fprint(cmd.ErrOrStderr(), "Go on? [y/N] ")
	answer := make(chan string, 1)
	// A read from a terminal cannot be interrupted. After a signal, it ends with the program.
	go func() {
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // the end of the input means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case line := <-answer:
		if line == "y" || line == "yes" {
			return nil
		}
	case <-cmd.Context().Done():
	}
	return errDeclined
}

// AddYesFlag adds the flag with which [Confirm] does not ask.
func AddYesFlag(cmd *cobra.Command) { cmd.Flags().BoolP("yes", "y", false, "do not ask") }

// AddPlanFlags adds --yes and --dry-run to a command that loses data.
func AddPlanFlags(cmd *cobra.Command) {
	AddYesFlag(cmd)
	cmd.Flags().Bool("dry-run", false, "only show the plan")
}

// IsDryRun reports whether --dry-run is set.
func IsDryRun(cmd *cobra.Command) bool {
	isSet, _ := cmd.Flags().GetBool("dry-run") // false if the command lacks the flag
	return isSet
}

// CanAsk reports whether the input is a terminal, and neither --yes nor --dry-run is set.
func CanAsk(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes") // false if the command lacks the flag
	return !yes && !IsDryRun(cmd) && screen.IsTerminal(cmd.InOrStdin())
}
