package repaircmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// doctorTimeout is the default limit of the wait for a report.
const doctorTimeout = 20 * time.Second

func newSwarmDoctorCommand() *cobra.Command {
	var asJSON bool
	var timeout time.Duration
	cmd := command.WithClient(&cobra.Command{
		Use:   "doctor [flags]",
		Short: "Find what is wrong with a swarm",
		Long: `Find what is wrong with a swarm.

On a manager, the command examines all nodes; on any other node, that one. The nodes send
each other packets, on each port and of the largest size. The command also checks the quorum,
certificates, clocks, disks, engines, versions, identities, replicas and backups. It changes
nothing.

Each fault has a cause and a remedy. The exit status is 1 if there is a fault. Advice, and
what could not be checked, are listed too, but do not change the status.`,
		Example: `  skep doctor
  skep doctor --json`,
		Args: cobra.NoArgs,
	}, func(cmd *cobra.Command, daemon *skepclient.Client, _ []string) (err error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		report := examine(ctx, daemon)
		if asJSON {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(report)
		} else {
			err = printDiagnosis(cmd.OutOrStdout(), report)
		}
		switch n := len(report.Findings); {
		case err != nil || n == 0:
			return err
		case n == 1:
			return errors.New("1 fault found")
		default:
			return fmt.Errorf("%d faults found", n)
		}
	})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the report as one JSON object")
	cmd.Flags().DurationVar(&timeout, "timeout", doctorTimeout, "`DURATION` to wait for the daemon's report")
	return cmd
}

// examine returns the daemon's report. If there is none, the reason is the only finding.
func examine(ctx context.Context, daemon *skepclient.Client) doctorreport.Report {
	report, err := daemon.Doctor(ctx)
	cause := fmt.Sprintf("The daemon has sent no report: %v.", err)
	remedy := "Run systemctl status skep-daemon on that machine, and restart skep if it hangs."
	switch {
	case err == nil:
		return report
	case errors.Is(err, skepclient.ErrTooOld), errdefs.IsNotFound(err):
		cause = fmt.Sprintf("The API at %s is not that of skep daemon, or of an earlier release.", daemon)
		remedy = "Set --host to the address of skep daemon, or upgrade it."
	case errdefs.IsPermissionDenied(err):
		remedy = "Nothing was examined: run skep doctor as an admin."
	}
	return doctorreport.Report{
		Findings: []finding.Finding{{Check: finding.Node, Cause: cause, Remedy: remedy}},
		Notes:    []finding.Finding{}, Unchecked: []finding.Finding{}, Nodes: []doctorreport.NodeSummary{},
	}
}

func printDiagnosis(out io.Writer, r doctorreport.Report) error {
	unchecked := map[string]bool{}
	for _, f := range r.Unchecked {
		unchecked[f.Node] = true
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	if len(r.Nodes) > 0 {
		fmt.Fprintln(table, "NODE\tROLE\tSKEP\tENGINE\tPATHS\tSTATE")
	}
	for _, n := range r.Nodes {
		state := "ok"
		switch {
		case n.Faulty:
			state = "faulty"
		case !n.Examined:
			state = "not checked"
		case unchecked[n.Hostname]:
			state = "partly checked"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%s\n",
			n.Hostname, cmp.Or(n.Role, "-"), cmp.Or(n.Skep, "-"), cmp.Or(n.Engine, "-"), n.Paths, state)
	}
	if len(r.Snapshots) > 0 {
		fmt.Fprintln(table, "\nSTACK\tLAST SNAPSHOT\tTESTED")
	}
	for _, stack := range slices.Sorted(maps.Keys(r.Snapshots)) {
		age := "none"
		if last := r.Snapshots[stack].Time; !last.IsZero() {
			age = strings.ToLower(units.HumanDuration(time.Since(last))) + " ago"
		}
		gaps := r.Snapshots[stack].Gaps
		if slices.ContainsFunc(gaps, func(g snapshot.Gap) bool { return g.IsSaved }) {
			age += ", cannot be restored"
		} else if len(gaps) > 0 {
			age += ", incomplete"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", stack, age, describeTest(r.Tests[stack]))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	section := func(title string, all []finding.Finding) {
		if len(all) > 0 {
			fmt.Fprintf(&text, "\n%s:\n", title)
		}
		for _, f := range all {
			if !f.Since.IsZero() && time.Since(f.Since) > time.Minute { // otherwise it may only be the first sight
				f.Cause += f.Since.UTC().Format(" Since 2006-01-02 15:04 UTC.")
			}
			fmt.Fprintf(&text, "- %s: %s\n  %s\n", strings.TrimSpace(f.Node+" "+string(f.Check)), f.Cause, f.Remedy)
		}
	}
	section("Not checked", r.Unchecked)
	section("Advice", r.Notes)
	section("Faults", r.Findings)
	if len(r.Findings) == 0 {
		text.WriteString("\nNo faults found.\n")
	}
	_, err := io.WriteString(out, strings.TrimLeft(text.String(), "\n"))
	return err
}

// describeTest says when a snapshot was last tested, and how long its restore took.
func describeTest(test snapshot.Status) string {
	switch {
	case test.Error != "", !test.FailingSince.IsZero(): // turning tests off ends the fault, but is no pass
		return "failed"
	case test.Time.IsZero():
		return "never"
	}
	return fmt.Sprintf("%s ago, took %s", strings.ToLower(units.HumanDuration(time.Since(test.Time))), test.Took)
}
