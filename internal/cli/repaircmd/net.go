package repaircmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/network"
)

func newNetCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "net", Short: "Diagnose the networks of a swarm", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(newDoctorCommand())
	return cmd
}

func newDoctorCommand() *cobra.Command {
	var api command.APIFlags
	var node string
	var mend bool
	cmd := &cobra.Command{
		Use:   "doctor [flags]",
		Short: "Check the networks of a node",
		Long: `Check the networks of a node.

The command compares the node's view of its networks with the managers' state and with
the kernel's configuration, and sends packets through its tunnels. The exit status is 1
if there is a problem.

` + command.APIHelp,
		Example: `  skep net doctor
  skep net doctor --node n3
  skep net doctor --mend`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			daemon, err := api.Extensions()
			if err != nil {
				return err
			}
			report, err := askDoctor(cmd.Context(), daemon, node, mend)
			if err != nil {
				return err
			}
			return printReport(cmd.OutOrStdout(), report)
		},
	}
	flags := cmd.Flags()
	api.Add(flags)
	flags.StringVar(&node, "node", "", "name or ID of a `NODE` to check through the manager at --host (default: the node at --host)")
	flags.BoolVar(&mend, "mend", false, "repair differences in the kernel's configuration")
	return cmd
}

func askDoctor(ctx context.Context, daemon *command.ExtensionClient, node string, mend bool) (*network.Report, error) {
	const path = "/skep/networks"
	host, method, query := daemon.Endpoint, http.MethodGet, url.Values{}
	if node != "" {
		query.Set("node", node)
	}
	if mend {
		method = http.MethodPost
		query.Set("mend", "1")
	}
	resp, err := daemon.Send(ctx, method, path, query)
	if err == nil && mend && resp.StatusCode == http.StatusNotFound { // earlier releases mend with GET
		resp.Body.Close()
		resp, err = daemon.Send(ctx, http.MethodGet, path, query)
	}
	if err != nil {
		return nil, fmt.Errorf("skep daemon does not answer at %s: start it there, or set --host: %w", host, err)
	}
	defer resp.Body.Close()
	body := io.LimitReader(resp.Body, maxReport)
	if resp.StatusCode != http.StatusOK {
		var refusal struct{ Message string }
		if json.NewDecoder(body).Decode(&refusal) != nil || refusal.Message == "page not found" {
			return nil, fmt.Errorf("%s is not a skep daemon (%s): set --host to the address of one", host, resp.Status)
		}
		return nil, errors.New(refusal.Message)
	}
	report := &network.Report{}
	if err := json.NewDecoder(body).Decode(report); err != nil {
		return nil, fmt.Errorf("decode the node's response: %w", err)
	}
	return report, nil
}

const maxReport = 16 << 20 // bytes

func printReport(out io.Writer, r *network.Report) error {
	fmt.Fprintf(out, "node %s, tunnel address %s", cmp.Or(r.Node, "-"), r.Tunnel)
	if r.Heard > 0 {
		fmt.Fprintf(out, ", last message from a manager %.1f s ago", r.Heard)
	}
	fmt.Fprint(out, "\n\n")
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "NETWORK\tHERE\tCONTAINERS\tSERVICES\tNODES\tSTATE")
	problems := len(r.Problems)
	for _, n := range r.Networks {
		problems += len(n.Problems)
		state := "ok"
		if r.NotCompared {
			state = "not compared with the store"
		}
		if len(n.Problems) > 0 {
			state = strings.Join(n.Problems, "; ")
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%s\n", n.Name, n.Containers, n.Members, n.Services, n.Nodes, state)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, p := range r.Problems {
		fmt.Fprintln(out, p)
	}
	if problems > 0 {
		return fmt.Errorf("%d problems found; --mend repairs the kernel's configuration", problems)
	}
	return nil
}
