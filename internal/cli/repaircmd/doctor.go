package repaircmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/cli/statustext"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/lib/words"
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
			err = printDiagnosis(screen.New(cmd.OutOrStdout()), report)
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
	case errors.Is(err, skepclient.ErrNoRoute), errdefs.IsNotFound(err):
		cause = fmt.Sprintf("The API at %s is not that of skep daemon.", daemon)
		remedy = "Set --host to the address of skep daemon."
	case errors.Is(err, compat.ErrTooOld):
		cause = fmt.Sprintf("skep at %s is older than %s.", daemon, compat.Previous)
		remedy = "Please " + compat.Remedy + "."
	case errdefs.IsPermissionDenied(err):
		remedy = "Nothing was examined: run skep doctor as an admin."
	}
	return doctorreport.Report{
		Findings: []finding.Finding{{Check: finding.Node, Cause: cause, Remedy: remedy}},
		Notes:    []finding.Finding{}, Unchecked: []finding.Finding{}, Nodes: []doctorreport.NodeSummary{},
	}
}

// printDiagnosis prints the answer first: what is down, and the faults. Advice and tables follow.
func printDiagnosis(s screen.Screen, r doctorreport.Report) error {
	statustext.PrintOutages(s, r.Outages)
	printFindings(s, s.Paint(screen.Red, "Faults:"), r.Findings)
	if len(r.Findings) == 0 {
		fmt.Fprintf(s, "%s\n\n", s.Paint(screen.Green, "No faults found."))
	}
	printFindings(s, s.Paint(screen.Yellow, "Not checked:"), r.Unchecked)
	printFindings(s, "Advice:", r.Notes)
	table := s.Table()
	addNodes(s, table, r)
	addSnapshots(table, r)
	return table.Flush()
}

// printFindings wraps the causes. It leaves the lines of remedies whole, so that their commands can be copied.
func printFindings(s screen.Screen, title string, all []finding.Finding) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(s, title)
	for _, f := range all {
		if !f.Since.IsZero() && time.Since(f.Since) > time.Minute { // otherwise it may only be the first sight
			f.Cause += f.Since.UTC().Format(" Since 2006-01-02 15:04 UTC.")
		}
		s.Paragraph("- ", strings.TrimSpace(f.Node+" "+string(f.Check))+": "+f.Cause)
		for _, line := range f.RemedyLines() {
			fmt.Fprintln(s, "  "+line)
		}
	}
	fmt.Fprintln(s)
}

func addNodes(s screen.Screen, table *screen.Table, r doctorreport.Report) {
	unchecked := map[string]bool{}
	for _, f := range r.Unchecked {
		unchecked[f.Node] = true
	}
	if len(r.Nodes) > 0 {
		table.Row("NODE", "ROLE", "SKEP", "ENGINE", "PATHS", "STATE")
	}
	for _, n := range r.Nodes {
		state := "ok"
		switch {
		case n.Faulty:
			state = s.Paint(screen.Red, "faulty")
		case !n.Examined:
			state = s.Paint(screen.Yellow, "not checked")
		case unchecked[n.Hostname]:
			state = s.Paint(screen.Yellow, "partly checked")
		}
		table.Row(n.Hostname, cmp.Or(n.Role, "-"), cmp.Or(n.Skep, "-"), cmp.Or(n.Engine, "-"), strconv.Itoa(n.Paths), state)
	}
}

func addSnapshots(table *screen.Table, r doctorreport.Report) {
	if len(r.Snapshots) > 0 {
		table.Row()
		table.Row("STACK", "LAST SNAPSHOT", "TESTED")
	}
	for _, stack := range slices.Sorted(maps.Keys(r.Snapshots)) {
		age := "none"
		if last := r.Snapshots[stack].Time; !last.IsZero() {
			age = words.Age(time.Since(last)) + " ago"
		}
		gaps := r.Snapshots[stack].Gaps
		if slices.ContainsFunc(gaps, func(g snapshot.Gap) bool { return g.IsSaved }) {
			age += ", cannot be restored"
		} else if len(gaps) > 0 {
			age += ", incomplete"
		}
		table.Row(stack, age, describeTest(r.Tests[stack]))
	}
}

// describeTest says when a snapshot was last tested, and how long its restore took.
func describeTest(test snapshot.Status) string {
	switch {
	case test.HasFailedTest():
		return "failed"
	case test.Time.IsZero():
		return "never"
	}
	return fmt.Sprintf("%s ago, took %s", words.Age(time.Since(test.Time)), test.Took)
}
