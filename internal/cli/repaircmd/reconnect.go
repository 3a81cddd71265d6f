package repaircmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// reconnectPause is the time between two attempts of skep reconnect.
const reconnectPause = time.Second

func newReconnectCommand() *cobra.Command {
	var timeout time.Duration
	cmd := command.WithClient(&cobra.Command{
		Use:   "reconnect [flags] ADDRESS...",
		Short: "Reconnect a swarm after all its addresses have changed",
		Long: `Reconnect a swarm after the addresses of all its machines have changed.

Run it once, on any manager, with the new addresses of the other managers and of the
workers. Nodes keep their identities and the swarm its state. It needs no leader, and
can be repeated. The exit status is 1 if, after --timeout, no node answers at one of the
addresses, or a node of the swarm is not back.`,
		Example: `  skep reconnect 192.168.7.12 192.168.7.13 192.168.7.20`,
		Args:    cobra.MinimumNArgs(1),
	}, func(cmd *cobra.Command, daemon *skepclient.Client, addrs []string) error {
		if err := reconnect(cmd.Context(), daemon, addrs, timeout); err != nil {
			return err
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "The swarm has a leader, and its nodes are back.")
		return err
	})
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "`DURATION` after which no further attempt begins")
	return cmd
}

// reconnect makes attempts until all nodes are back. One is often not enough, since a worker listens only
// after it has noticed the loss of its managers.
func reconnect(ctx context.Context, daemon *skepclient.Client, addrs []string, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; {
		answer, err := daemon.Reconnect(ctx, addrs)
		if err != nil {
			return err
		}
		problems := absentNodes(ctx, daemon)
		if len(answer.Silent) > 0 {
			problems = append(problems, fmt.Sprintf("No node of this swarm answers at %s. Check that skep runs "+
				"there, is unlocked, and that port 2377/tcp is open.", strings.Join(answer.Silent, ", ")))
		}
		if len(problems) == 0 {
			return nil
		}
		if time.Now().After(deadline) || backoff.Sleep(ctx, reconnectPause) != nil {
			return fmt.Errorf("not all nodes are back; repeat the command with the addresses of all:\n- %s",
				strings.Join(problems, "\n- "))
		}
	}
}

// absentNodes returns what skep doctor says about missing nodes and a missing leader.
func absentNodes(ctx context.Context, daemon *skepclient.Client) (causes []string) {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	report := examine(ctx, daemon)
	if !report.Swarm {
		causes = append(causes, "This node's manager has not reported on the others.")
	}
	for _, f := range report.Findings {
		if f.Check == finding.Node || f.Check == finding.Quorum {
			causes = append(causes, f.Cause)
		}
	}
	return causes
}
