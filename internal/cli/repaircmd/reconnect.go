package repaircmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// reconnectPause is the time between two attempts of skep reconnect.
const reconnectPause = time.Second

func newReconnectCommand() *cobra.Command {
	var api command.APIFlags
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "reconnect [flags] ADDRESS...",
		Short: "Reconnect a swarm after all its addresses have changed",
		Long: `Reconnect a swarm after the addresses of all its machines have changed.

Run it once, on any manager, with the new addresses of the other managers and of the
workers. Nodes keep their identities and the swarm its state. It needs no leader, and
can be repeated. The exit status is 1 if, after --timeout, no node answers at one of the
addresses, or a node of the swarm is not back.

` + command.APIHelp,
		Example: `  skep reconnect 192.168.7.12 192.168.7.13 192.168.7.20`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, addrs []string) error {
			daemon, err := api.Extensions()
			if err != nil {
				return err
			}
			if err := reconnect(cmd.Context(), daemon, addrs, timeout); err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "The swarm has a leader, and its nodes are back.")
			return err
		},
	}
	api.Add(cmd.Flags())
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "`DURATION` after which no further attempt begins")
	return cmd
}

// reconnect makes attempts until all nodes are back. One is often not enough, since a worker listens only
// after it has noticed the loss of its managers.
func reconnect(ctx context.Context, daemon *command.ExtensionClient, addrs []string, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; {
		silent, err := announceManagers(ctx, daemon, addrs)
		if err != nil {
			return err
		}
		problems := absentNodes(ctx, daemon)
		if len(silent) > 0 {
			problems = append(problems, fmt.Sprintf("No node of this swarm answers at %s. Check that skep runs "+
				"there, is unlocked, and that port 2377/tcp is open.", strings.Join(silent, ", ")))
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

// announceManagers has the manager pass the managers' addresses to the nodes at addrs. It returns the addresses
// at which no node has answered.
func announceManagers(ctx context.Context, daemon *command.ExtensionClient, addrs []string) (silent []string, err error) {
	resp, err := daemon.Send(ctx, http.MethodPost, "/swarm/reconnect", url.Values{"addr": addrs})
	if err != nil {
		return nil, fmt.Errorf("request to the manager at %s: %w", daemon.Endpoint, err)
	}
	defer resp.Body.Close()
	var answer struct {
		Silent  []string
		Message string
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer)
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s is not a skep daemon that has this command (%s): set --host to one",
			daemon.Endpoint, resp.Status)
	case err != nil:
		return nil, fmt.Errorf("read the response of the manager at %s (%s): %w", daemon.Endpoint, resp.Status, err)
	case resp.StatusCode != http.StatusOK:
		return nil, errors.New(answer.Message)
	}
	return answer.Silent, nil
}

// absentNodes returns what skep doctor says about missing nodes and a missing leader.
func absentNodes(ctx context.Context, daemon *command.ExtensionClient) (causes []string) {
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
