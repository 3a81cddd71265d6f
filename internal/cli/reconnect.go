package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
)

func newReconnectCommand() *cobra.Command {
	var api apiFlags
	cmd := &cobra.Command{
		Use:   "reconnect [flags] ADDRESS...",
		Short: "Reconnect a swarm after all its addresses have changed",
		Long: `Reconnect a swarm after the addresses of all its machines have changed.

Run it once, on any manager, with the new addresses of the other managers and of the
workers. Nodes keep their identities and the swarm its state. It needs no leader, and
can be repeated. The exit status is 1 if no node answers at one of the addresses.

` + apiHelp,
		Example: `  skep reconnect 192.168.7.12 192.168.7.13 192.168.7.20`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, addrs []string) error {
			daemon, err := api.extensions()
			if err != nil {
				return err
			}
			resp, err := daemon.send(cmd.Context(), http.MethodPost, "/swarm/reconnect", url.Values{"addr": addrs})
			if err != nil {
				return fmt.Errorf("request to the manager at %s: %w", daemon.endpoint, err)
			}
			defer resp.Body.Close()
			var answer struct {
				Silent  []string
				Message string
			}
			err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer)
			switch {
			case resp.StatusCode == http.StatusNotFound:
				return fmt.Errorf("%s is not a skep daemon that has this command (%s): set --host to one",
					daemon.endpoint, resp.Status)
			case err != nil:
				return fmt.Errorf("read the response of the manager at %s (%s): %w", daemon.endpoint, resp.Status, err)
			case resp.StatusCode != http.StatusOK:
				return errors.New(answer.Message)
			case len(answer.Silent) > 0:
				return fmt.Errorf("no node of this swarm answers at %s: check that skep runs there, is unlocked, "+
					"and that port 2377/tcp is open, then repeat the command", strings.Join(answer.Silent, ", "))
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(),
				"The nodes at these addresses reconnect within seconds. Others may not: skep doctor names them.")
			return err
		},
	}
	api.add(cmd.Flags())
	return cmd
}
