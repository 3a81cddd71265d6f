package services

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
)

// results has the samples of all runs. The zero value is empty.
type results struct {
	samples map[cell][]sample
	notes   []string
	// skepFailures has the errors that have ended turns of skep.
	skepFailures error
}

type cell struct {
	row    row
	system system
}

func (r *results) add(what row, of system, s sample) {
	fmt.Fprintf(os.Stderr, "  %s: %.1f s\n", what.title(), s.took.Seconds())
	if r.samples == nil {
		r.samples = map[cell][]sample{}
	}
	r.samples[cell{what, of}] = append(r.samples[cell{what, of}], s)
}

// addFailure records the error that has ended a turn. Runs are counted from 1.
func (r *results) addFailure(of system, run int, err error) {
	err = fmt.Errorf("in run %d, %s failed: %w", run, of.title(), err)
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	fmt.Fprintf(os.Stderr, "  %s\n", text)
	r.note("A turn is incomplete: " + text + ".")
	if of == skep {
		r.skepFailures = errors.Join(r.skepFailures, err)
	}
}

// note adds a sentence below the table, once.
func (r *results) note(text string) {
	if !slices.Contains(r.notes, text) {
		r.notes = append(r.notes, text)
	}
}

// measured returns the rows and the systems that have samples.
func (r *results) measured() (rows []row, systems []system) {
	hasRow, hasSystem := map[row]bool{}, map[system]bool{}
	for c := range r.samples {
		hasRow[c.row], hasSystem[c.system] = true, true
	}
	return slices.DeleteFunc(allRows(), func(what row) bool { return !hasRow[what] }),
		slices.DeleteFunc(allSystems(), func(of system) bool { return !hasSystem[of] })
}

// values returns one value of each sample.
func values[T any](samples []sample, value func(sample) T) (all []T) {
	for _, s := range samples {
		all = append(all, value(s))
	}
	return all
}

// times returns how long each run of a cell took.
func (r *results) times(what row, of system) []time.Duration {
	return values(r.samples[cell{what, of}], func(s sample) time.Duration { return s.took })
}

// print writes the times, the notes and the use of resources as Markdown.
func (r *results) print(w io.Writer) {
	if len(r.samples) == 0 && len(r.notes) == 0 {
		return
	}
	r.printTimes(w)
	for _, note := range r.notes {
		fmt.Fprintf(w, "\n%s\n", note)
	}
	fmt.Fprint(w, "\nProcessor time, and memory (PSS) at the end, of all machines. Swarm mode is a part of dockerd.\n\n")
	r.printResources(w)
}

func (r *results) printTimes(w io.Writer) {
	rows, systems := r.measured()
	header := []string{""}
	for _, of := range systems {
		header = append(header, of.title())
	}
	table := figures.NewTable(w, append(header, "skep ÷ engines")...)
	for _, what := range rows {
		line := []string{what.title()}
		for _, of := range systems {
			line = append(line, figures.Seconds(r.times(what, of), 1))
		}
		ratio := ""
		with, without := r.times(what, skep), r.times(what, engines)
		if len(with) > 0 && len(without) > 0 {
			ratio = fmt.Sprintf("%.2f", figures.Median(with).Seconds()/figures.Median(without).Seconds())
		}
		table.Row(append(line, ratio)...)
	}
}

// printResources leaves out the rows in which machines lose power, and with it their counters.
func (r *results) printResources(w io.Writer) {
	table := figures.NewTable(w, "", "", "orchestrator", "dockerd", "containerd", "rest", "memory: orchestrator", "memory: dockerd")
	for _, what := range []row{create100, settled, withNetwork, update} {
		for _, of := range allSystems() {
			c := cell{what, of}
			if len(r.samples[c]) == 0 {
				continue
			}
			line := []string{what.title(), of.title()}
			for k := range kinds {
				cpu := values(r.samples[c], func(s sample) float64 { return s.cpu[k].Seconds() })
				line = append(line, fmt.Sprintf("%.2f s", figures.Median(cpu)))
			}
			for _, k := range []kind{orchestrator, dockerd} {
				mib := values(r.samples[c], func(s sample) float64 { return float64(s.memory[k]) / (1 << 20) })
				line = append(line, fmt.Sprintf("%.0f MiB", figures.Median(mib)))
			}
			table.Row(line...)
		}
	}
}
