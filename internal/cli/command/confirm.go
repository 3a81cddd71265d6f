package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/screen"
)

// LossHelp describes [ConfirmLoss] in the help of a command.
const LossHelp = "shows its plan, and needs a typed yes or --yes, also without a terminal"

const (
	// answerTimeout limits the wait for an answer without a terminal. A job may have an input that stays open and silent.
	answerTimeout = 20 * time.Second
	// maxAnswer is the most bytes that are read as an answer.
	maxAnswer = 256
)

var (
	errDeclined = errors.New("canceled; nothing was changed")
	errNeedsYes = errors.New("nothing was changed: this command can lose data, so it needs a typed yes; in a script, add --yes")
)

// Confirm prints a warning of a command that loses no data. If [CanAsk] is true, it then returns an error unless the user
// agrees to go on.
func Confirm(cmd *cobra.Command, warning string) error {
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), warning); err != nil {
		return err
	}
	if CanAsk(cmd) && !ask(cmd.Context(), cmd) {
		return errDeclined
	}
	return nil
}

// ConfirmLoss is like [Confirm], for a command that deletes data or gives up writes. It also asks without a terminal.
func ConfirmLoss(cmd *cobra.Command, warning string) error {
	if err := Confirm(cmd, warning); err != nil {
		return err
	}
	if CanAsk(cmd) || !needsAnswer(cmd) {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), answerTimeout)
	defer cancel()
	agrees := ask(ctx, cmd)
	fmt.Fprintln(cmd.ErrOrStderr()) // no terminal has echoed the end of the line
	if !agrees {
		return errNeedsYes
	}
	return nil
}

// ask reports whether the user answers yes before ctx ends.
func ask(ctx context.Context, cmd *cobra.Command) bool {
	// The output may go to a file, and the user has to see the question.
	fmt.Fprint(cmd.ErrOrStderr(), "Go on? [y/N] ")
	in := cmd.InOrStdin()
	answer := make(chan string, 1)
	// A read cannot be interrupted. After a signal or a timeout, it ends with the program.
	go func() { answer <- readAnswer(in) }()
	select {
	case word := <-answer:
		return word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}

// readAnswer returns the next line in lower case, and reads nothing after it. The input may have the rest of a shell script,
// which must not lose a line. So a line that is visibly no answer stays unread, and the result is empty.
func readAnswer(in io.Reader) string {
	start := firstLine(peek(in, maxAnswer))
	if !slices.Contains([]string{"", "y", "ye", "yes", "n", "no"}, start) {
		return ""
	}
	line, _ := bufio.NewReader(byteReader{io.LimitReader(in, maxAnswer)}).ReadBytes('\n') // the end of the input ends the line
	return firstLine(line)
}

func firstLine(text []byte) string {
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.ToLower(strings.TrimSpace(line))
}

// AddYesFlag adds the flag with which [Confirm] and [ConfirmLoss] do not ask.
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
func CanAsk(cmd *cobra.Command) bool { return needsAnswer(cmd) && screen.IsTerminal(cmd.InOrStdin()) }

func needsAnswer(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes") // false if the command lacks the flag
	return !yes && !IsDryRun(cmd)
}
