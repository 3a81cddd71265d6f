package repaircmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/netreport"
)

func newNetCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "net", Short: "Diagnose the networks of a swarm"})
	cmd.AddCommand(newDoctorCommand())
	return cmd
}

func newDoctorCommand() *cobra.Command {
	var node string
	var mend, asJSON bool
	cmd := command.WithClient(&cobra.Command{
		Use:   "doctor [flags]",
		Short: "Check the networks of a node",
		Long: `Check the networks of a node.

The command compares the node's view of its networks with the managers' state and with
the kernel's configuration, and sends packets through its tunnels. The exit status is 1
if there is a problem.`,
		Example: `  skep net doctor
  skep net doctor --node n3
  skep net doctor --mend`,
		Args: cobra.NoArgs,
	}, func(cmd *cobra.Command, daemon *skepclient.Client, _ []string) error {
		report, err := daemon.NetworkReport(cmd.Context(), node, mend)
		if err != nil {
			return err
		}
		problems := len(report.Problems)
		report.Networks = command.NonNil(report.Networks)
		report.Problems = command.NonNil(report.Problems)
		for i, n := range report.Networks {
			problems += len(n.Problems)
			report.Networks[i].Problems = command.NonNil(n.Problems)
		}
		if asJSON {
			err = command.PrintJSON(cmd, report)
		} else {
			err = printReport(cmd.OutOrStdout(), &report)
		}
		if err == nil && problems > 0 {
			return fmt.Errorf("%d problems found; --mend repairs the kernel's configuration", problems)
		}
		return err
	})
	cmd.Flags().StringVar(&node, "node", "", "name or ID of a `NODE` to check through the manager at --host (default: the node at --host)")
	cmd.Flags().BoolVar(&mend, "mend", false, "repair differences in the kernel's configuration")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the report as one JSON object")
	return cmd
}

func printReport(out io.Writer, r *netreport.Report) error {
	fmt.Fprintf(out, "node %s, tunnel address %s", cmp.Or(r.Node, "-"), r.Tunnel)
	if r.Heard > 0 {
		fmt.Fprintf(out, ", last message from a manager %.1f s ago", r.Heard)
	}
	fmt.Fprint(out, "\n\n")
	table := screen.NewTable(out)
	fmt.Fprintln(table, "NETWORK\tHERE\tCONTAINERS\tSERVICES\tNODES\tSTATE")
	for _, n := range r.Networks {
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
	return nil
}
