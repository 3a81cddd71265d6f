// Package volumetext prints the volumes of a swarm, and the progress of their moves, for people.
package volumetext

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// PrintList prints a row for each copy, and then what needs the user's attention.
func PrintList(out io.Writer, list []volumestatus.Volume, now time.Time) error {
	table := screen.NewTable(out)
	fmt.Fprintln(table, "NAME\tNODE\tSTATE\tSIZE\tUSED BY")
	var notes []string
	subjects := map[string][]string{} // the names of the volumes, by note
	for _, v := range list {
		row := func(c *volumestatus.Copy, state string, services []string) {
			node, size, users := "-", "-", services
			if c != nil {
				node, size, users = nodeLabel(c.Node), sizeLabel(c.Size), slices.Concat(services, c.Containers)
			}
			usedBy := cmp.Or(strings.Join(users, ", "), "-")
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", words.Printable(v.Name), words.Printable(node), words.Printable(state), size,
				words.Printable(usedBy))
		}
		if v.State != volumestatus.Untracked {
			users := v.Services
			if v.Target != "" && len(users) == 1 {
				users = []string{users[0] + ":" + v.Target}
			}
			row(v.Current, volumeState(v), users)
		}
		if s := v.Standby; s != nil && s.Node != nil {
			fmt.Fprintf(table, "%s\t%s\t%s\t-\t-\n", words.Printable(v.Name), words.Printable(nodeLabel(*s.Node)), standbyState(s, now))
		}
		for _, c := range v.Copies {
			row(c, copyState(v, c, now), c.Services)
		}
		for _, c := range v.Renamed {
			state := fmt.Sprintf("older copy of %s (%s)", v.Name, originOf(c, now))
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t-\n", words.Printable(c.Place), words.Printable(nodeLabel(c.Node)), words.Printable(state),
				sizeLabel(c.Size))
		}
		for _, c := range v.Unrecorded {
			if isRenamed(list, v.Name, c.Node) {
				continue
			}
			state := string(volumestatus.Untracked)
			if since := localvolume.OlderSince(v.Name); !since.IsZero() {
				state = "older (data of " + timeAgo(since, now) + ")"
			}
			row(c, state, c.Services)
		}
		for _, note := range volumeNotes(v, now) {
			if subjects[note] == nil {
				notes = append(notes, note)
			}
			subjects[note] = append(subjects[note], v.Name)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	answers := forecastLines(list)
	if len(notes)+len(answers) > 0 {
		fmt.Fprintln(out)
	}
	for _, line := range answers {
		fmt.Fprintln(out, words.Printable(line))
	}
	for _, note := range notes {
		fmt.Fprintln(out, words.Printable(strings.Join(subjects[note], ", ")+": "+note))
	}
	return nil
}

// forecastLines returns what becomes of each stack that asks for a failover if a machine dies.
func forecastLines(list []volumestatus.Volume) (lines []string) {
	for _, v := range list {
		if v.Forecast == nil || !v.Forecast.AsksForFailover || v.IsLost() {
			continue
		}
		for _, text := range v.Forecast.Sentences() {
			lines = lists.AppendNew(lines, "The "+v.Forecast.Title()+" "+text+".")
		}
	}
	return lines
}

func volumeState(v volumestatus.Volume) string {
	switch {
	case v.Move != nil && v.Move.Kind != localvolume.PlainMove:
		return fmt.Sprintf("%s on %s (%s)", v.Move.Kind, v.Move.To, v.Move.Phase)
	case v.Move != nil && v.Move.IsCopying():
		return fmt.Sprintf("moving to %s (%d%%)", v.Move.To, percentCopied(v.Move))
	case v.Move != nil:
		return fmt.Sprintf("moving to %s (%s)", v.Move.To, v.Move.Phase)
	case v.State == localvolume.Placed && v.Unverified:
		return "unverified"
	case v.State == localvolume.Placed:
		return "current"
	}
	return string(v.State)
}

func standbyState(s *volumestatus.Standby, now time.Time) string {
	age := max(now.Sub(s.Time), 0).Round(time.Second)
	switch {
	case s.Time.IsZero():
		return "standby (no copy yet)"
	case s.Unconfirmed:
		return "new node (may lack the standby)"
	case s.Stale:
		return fmt.Sprintf("standby (stale: %s old)", age)
	case s.FailsOver:
		return fmt.Sprintf("standby (%s old, freeze %s, failover auto)", age, s.Frozen.Round(time.Millisecond))
	}
	return fmt.Sprintf("standby (%s old, freeze %s)", age, s.Frozen.Round(time.Millisecond))
}

func copyState(v volumestatus.Volume, c *volumestatus.Copy, now time.Time) string {
	switch {
	case c.Origin == localvolume.Separate:
		return "separate"
	case v.State == localvolume.Ambiguous && c.Origin == localvolume.Found:
		return "may be current"
	case c.Origin == localvolume.Found:
		return fmt.Sprintf("other (found %s)", timeAgo(c.Since, now))
	}
	return fmt.Sprintf("older (%s)", originOf(c, now))
}

// originOf says why and since when a copy is not the current one.
func originOf(c *volumestatus.Copy, now time.Time) string {
	if c.HasLostWrites {
		return c.Caution() + " " + timeAgo(c.Since, now)
	}
	if c.Origin == localvolume.OfStandby {
		return "its standby of " + timeAgo(c.Since, now)
	}
	return strings.ReplaceAll(string(c.Origin), "-", " ") + " " + timeAgo(c.Since, now)
}

// isRenamed reports whether a volume of a node is listed as the older copy of another one.
func isRenamed(list []volumestatus.Volume, name string, n volumestatus.Node) bool {
	isIt := func(c *volumestatus.Copy) bool { return c.Place == name && c.Node.ID == n.ID }
	return slices.ContainsFunc(list, func(v volumestatus.Volume) bool { return slices.ContainsFunc(v.Renamed, isIt) })
}

// volumeNotes returns what is wrong with a volume, and the ways out.
func volumeNotes(v volumestatus.Volume, now time.Time) (notes []string) {
	switch {
	case v.Move != nil && v.Move.Error != "":
		notes = append(notes, fmt.Sprintf("the %s cannot finish: %s", v.Move.Kind, v.Move.Error))
	case v.Problem() != "":
		notes = append(notes, "the data "+v.Problem()+". "+v.Ways.Sentence())
	case v.Current == nil:
	case v.Unverified:
		notes = append(notes, fmt.Sprintf("not all nodes have answered whether they have newer data. If %s has the "+
			"current data: skep volume use %s %[1]s", v.Current.Node, v.Name))
	case v.Writer != "" && len(v.Services) > 0:
		notes = append(notes, fmt.Sprintf("the container %s writes to it, so tasks that write wait. Stop it, or let "+
			"both write: skep volume use %s %s", v.Writer, v.Name, v.Current.Node))
	}
	if warning := v.Standby.Warning(); warning != "" && !v.IsLost() {
		notes = append(notes, warning)
	}
	if last := v.LastMove; last != nil && last.Error != "" {
		notes = append(notes, fmt.Sprintf("the move to %s was undone %s: %s", last.To, timeAgo(last.At, now), last.Error))
	}
	return notes
}

func nodeLabel(n volumestatus.Node) string {
	switch {
	case n.Removed:
		return n.String() + " (removed)"
	case n.Down:
		return n.String() + " (down)"
	}
	return n.String()
}

func sizeLabel(bytes *int64) string {
	if bytes == nil {
		return "?"
	}
	return Size(*bytes)
}

// Size returns a number of bytes for people.
func Size(bytes int64) string { return units.BytesSize(float64(bytes)) }

func timeAgo(then, now time.Time) string {
	if then.IsZero() {
		return "earlier"
	}
	return words.Age(now.Sub(then)) + " ago"
}
