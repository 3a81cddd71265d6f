package repaircmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/api/doctor"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// doctorTimeout is the default limit of the wait for a report.
const doctorTimeout = 20 * time.Second

func newSwarmDoctorCommand() *cobra.Command {
	var api command.APIFlags
	var asJSON bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "doctor [flags]",
		Short: "Find what is wrong with a swarm",
		Long: `Find what is wrong with a swarm.

On a manager, the command examines all nodes; on any other node, that one. The nodes send
each other packets, on each port and of the largest size. The command also checks the quorum,
certificates, clocks, disks, engines, versions, identities, replicas and backups. It changes
nothing.

Each fault has a cause and a remedy. The exit status is 1 if there is a fault. Advice, and
what could not be checked, are listed too, but do not change the status.

` + command.APIHelp,
		Example: `  skep doctor
  skep doctor --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			daemon, err := api.Extensions()
			if err != nil {
				return err
			}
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
		},
	}
	flags := cmd.Flags()
	api.Add(flags)
	flags.BoolVar(&asJSON, "json", false, "print the report as one JSON object")
	flags.DurationVar(&timeout, "timeout", doctorTimeout, "`DURATION` to wait for the daemon's report")
	return cmd
}

// examine returns the daemon's report. If there is none, the reason is the only finding.
func examine(ctx context.Context, daemon *command.ExtensionClient) doctor.Report {
	failed := func(remedy, format string, args ...any) doctor.Report {
		return doctor.Report{
			Findings: []finding.Finding{{Check: finding.Node, Cause: fmt.Sprintf(format, args...), Remedy: remedy}},
			Notes:    []finding.Finding{}, Unchecked: []finding.Finding{}, Nodes: []doctor.NodeSummary{},
		}
	}
	const restart = "Run systemctl status skep-daemon on that machine, and restart skep if it hangs."
	resp, err := daemon.Send(ctx, http.MethodGet, doctor.ReportPath, nil)
	if err != nil {
		return failed(restart, "The daemon at %s does not answer: %v.", daemon.Endpoint, err)
	}
	defer resp.Body.Close()
	body := json.NewDecoder(io.LimitReader(resp.Body, maxReport))
	if resp.StatusCode == http.StatusNotFound {
		return failed("Set --host to the address of skep daemon, or upgrade it.",
			"The API at %s is not that of skep daemon, or of an earlier release.", daemon.Endpoint)
	}
	if resp.StatusCode != http.StatusOK {
		var refusal struct{ Message string }
		_ = body.Decode(&refusal) // the status is enough
		remedy := "Read the log of skep on that machine."
		if resp.StatusCode == http.StatusForbidden {
			remedy = "Nothing was examined: run skep doctor as an admin."
		}
		return failed(remedy,
			"The daemon at %s refuses the examination: %s.", daemon.Endpoint, cmp.Or(refusal.Message, resp.Status))
	}
	var report doctor.Report
	if err := body.Decode(&report); err != nil {
		return failed(restart, "The report of the daemon at %s is invalid: %v.", daemon.Endpoint, err)
	}
	if len(report.Nodes) == 0 { // any JSON object would pass as a report without faults
		return failed(restart, "The report of the daemon at %s is invalid: it has no nodes.", daemon.Endpoint)
	}
	return report
}

func printDiagnosis(out io.Writer, r doctor.Report) error {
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
	if err := table.Flush(); err != nil {
		return err
	}
	section := func(title string, all []finding.Finding) {
		if len(all) > 0 {
			fmt.Fprintf(&text, "\n%s:\n", title)
		}
		for _, f := range all {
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
