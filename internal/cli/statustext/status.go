// Package statustext prints the status of a swarm, and its outages, for people.
package statustext

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
)

const (
	// maxFaults limits the faults that are printed. skep doctor has all.
	maxFaults = 3
	// maxEntries limits the history of a stack. skep history has more.
	maxEntries = 6
)

// Print prints a status, and the details of one of its stacks. detailed may be nil.
func Print(s screen.Screen, status *swarmstatus.Status, detailed *swarmstatus.Stack) error {
	PrintOutages(s, status.Outages)
	if status.IsUnconfirmed {
		text := "No leader has confirmed this status. It is what " + words.Printable(status.Manager) + " knows."
		s.Paragraph("", s.Paint(screen.Yellow, text))
		fmt.Fprintln(s)
	}
	table := s.Table()
	addStacks(s, table, status.Stacks)
	if detailed != nil {
		addDetails(s, table, status, detailed)
	}
	table.Row()
	table.Row(fmt.Sprintf("%s. Fullest disk: %s. Messages: %s", paint(s, status.Machines), paint(s, status.Disk), paint(s, status.Messages)))
	if err := table.Flush(); err != nil {
		return err
	}
	printFaults(s, status)
	return nil
}

// PrintOutages prints what is down, when it returns, what will be lost, and what to do. Commands are never wrapped.
func PrintOutages(s screen.Screen, outages []doctorreport.Outage) {
	for _, o := range outages {
		s.Paragraph("", s.Paint(screen.Red, words.Printable(o.Headline())))
		for _, step := range o.Details() {
			s.Paragraph("", words.Printable(step.Text))
			if step.Command != "" {
				fmt.Fprintln(s, "  "+words.Printable(step.Command))
			}
		}
		fmt.Fprintln(s)
	}
}

func paint(s screen.Screen, m swarmstatus.Mark) string {
	colors := map[swarmstatus.Level]screen.Color{
		swarmstatus.Good: screen.Green, swarmstatus.Warning: screen.Yellow, swarmstatus.Bad: screen.Red,
	}
	return s.Paint(colors[m.Level], words.Printable(m.Text))
}

func list(names []string) string { return cmp.Or(words.Printable(strings.Join(names, ", ")), "-") }

func addStacks(s screen.Screen, table *screen.Table, stacks []swarmstatus.Stack) {
	if len(stacks) == 0 {
		table.Row("There is no stack yet. skep deploy makes one of a Compose file.")
		return
	}
	table.Row("STACK", "DEPLOY", "TASKS", "HOME", "IF ITS HOME DIES", "SNAPSHOT")
	for _, stack := range stacks {
		name := words.Printable(stack.Name)
		if stack.IsService {
			name += " (service)"
		}
		table.Row(name, paint(s, stack.Release), paint(s, stack.Tasks), list(stack.Homes), paint(s, stack.Protection), paint(s, stack.Saved))
	}
}

func addDetails(s screen.Screen, table *screen.Table, status *swarmstatus.Status, stack *swarmstatus.Stack) {
	table.Row()
	table.Row("SERVICE", "TASKS", "NODES", "PORTS")
	for _, service := range stack.Services {
		name := strings.TrimPrefix(service.Name, stack.Name+"_")
		table.Row(words.Printable(name), paint(s, service.Tasks), list(service.Nodes), list(service.Ports))
	}
	table.Row()
	table.Row("WITHOUT", "THE STACK")
	for _, loss := range stack.Losses {
		table.Row(words.Printable(loss.Hostname), paint(s, loss.Answer))
	}
	entries := slices.Collect(stack.History.Entries())
	if len(entries) > 0 {
		table.Row()
		table.Row("WHEN", "WHAT")
	}
	for _, entry := range entries[:min(len(entries), maxEntries)] {
		table.Row(words.Age(status.Time.Sub(entry.Time))+" ago", words.Printable(entry.Text()))
	}
}

func printFaults(s screen.Screen, status *swarmstatus.Status) {
	count := len(status.Faults) + status.HiddenFaults
	if count == 0 {
		return
	}
	advice := "skep doctor says what to do."
	if status.HiddenFaults > 0 {
		advice = fmt.Sprintf("Only admins see %d of them, with skep doctor.", status.HiddenFaults)
	}
	fmt.Fprintln(s)
	s.Paragraph("", s.Paint(screen.Red, "The swarm has "+words.Count(count, "fault")+".")+" "+advice)
	for _, f := range status.Faults[:min(len(status.Faults), maxFaults)] {
		cause := f.Cause
		if !strings.Contains(cause, f.Node) {
			cause = f.Node + ": " + cause
		}
		s.Paragraph("- ", words.Printable(cause))
	}
	if more := len(status.Faults) - maxFaults; more > 0 {
		s.Paragraph("- ", fmt.Sprintf("and %d more", more))
	}
}
