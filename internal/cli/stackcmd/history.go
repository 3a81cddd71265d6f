package stackcmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/history"
)

func newHistoryCommand() *cobra.Command {
	var target stackFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "history [flags] [STACK]",
		Short: "List the last deploys of a stack",
		Long: `List the last deploys of a stack.

The managers keep the last five deploys, and the last five that have succeeded; skep rollback
returns to one of those. The list also has the last failovers, moves and imports of the stack's data. Without STACK, the stack is that of the project in this directory.

` + command.APIHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := target.connect(cmd)
			if err != nil {
				return err
			}
			defer c.Close()
			name, err := c.stackName(args)
			if err != nil {
				return err
			}
			h, err := deploy.History(cmd.Context(), c.Client, name)
			switch {
			case err != nil:
				return err
			case asJSON:
				return command.PrintJSON(cmd, command.NonNil(h.Deploys))
			case len(h.Deploys)+len(h.Events) == 0:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "The stack %s has no history yet: skep deploy begins it.\n", name)
				return err
			}
			return printHistory(cmd.OutOrStdout(), h, time.Local)
		},
	}
	target.addWithArgument(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the deploys as JSON")
	return cmd
}

// printHistory prints a line for each change of each deploy, and for each event.
func printHistory(out io.Writer, h history.History, zone *time.Location) error {
	table := screen.NewTable(out)
	fmt.Fprintln(table, "DEPLOY\tTIME\tUSER\tOUTCOME\tCHANGES")
	for entry := range h.Entries() {
		when := entry.Time.In(zone).Format("2006-01-02 15:04 MST")
		if entry.Event != nil {
			fmt.Fprintf(table, "-\t%s\t-\t-\t%s\n", when, words.Printable(entry.Event.Text()))
			continue
		}
		d := entry.Deploy
		var changes []string
		for _, line := range d.Lines() {
			changes = append(changes, words.Printable(line))
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\n", d.Number, when,
			words.Printable(d.User), d.Outcome, cmp.Or(strings.Join(changes, "\n\t\t\t\t"), "-"))
	}
	if previous := h.Previous(); previous != 0 {
		fmt.Fprintf(table, "\nskep rollback returns to deploy %d.\n", previous)
	}
	return table.Flush()
}
