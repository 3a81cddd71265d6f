package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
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

// sorted returns one value of each sample of a cell, in ascending order.
func (r *results) sorted(c cell, value func(sample) float64) []float64 {
	var values []float64
	for _, s := range r.samples[c] {
		values = append(values, value(s))
	}
	slices.Sort(values)
	return values
}

func seconds(s sample) float64 { return s.took.Seconds() }

func median(sorted []float64) float64 { return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2 }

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
	printHeader(w, append(header, "skep ÷ engines")...)
	for _, what := range rows {
		line := []string{what.title()}
		for _, of := range systems {
			text := ""
			if took := r.sorted(cell{what, of}, seconds); len(took) > 0 {
				text = fmt.Sprintf("%.1f s (%.1f–%.1f)", median(took), took[0], took[len(took)-1])
			}
			line = append(line, text)
		}
		ratio := ""
		with, without := r.sorted(cell{what, skep}, seconds), r.sorted(cell{what, engines}, seconds)
		if len(with) > 0 && len(without) > 0 {
			ratio = fmt.Sprintf("%.2f", median(with)/median(without))
		}
		printLine(w, append(line, ratio)...)
	}
}

// printResources leaves out the rows in which machines lose power, and with it their counters.
func (r *results) printResources(w io.Writer) {
	printHeader(w, "", "", "orchestrator", "dockerd", "containerd", "rest", "memory: orchestrator", "memory: dockerd")
	for _, what := range []row{create100, withNetwork, update} {
		for _, of := range allSystems() {
			c := cell{what, of}
			if len(r.samples[c]) == 0 {
				continue
			}
			line := []string{what.title(), of.title()}
			for k := range kinds {
				cpu := r.sorted(c, func(s sample) float64 { return s.cpu[k].Seconds() })
				line = append(line, fmt.Sprintf("%.1f s", median(cpu)))
			}
			for _, k := range []kind{orchestrator, dockerd} {
				mib := r.sorted(c, func(s sample) float64 { return float64(s.memory[k]) / (1 << 20) })
				line = append(line, fmt.Sprintf("%.0f MiB", median(mib)))
			}
			printLine(w, line...)
		}
	}
}

func printHeader(w io.Writer, titles ...string) {
	printLine(w, titles...)
	fmt.Fprintln(w, strings.Repeat("|---", len(titles))+"|")
}

func printLine(w io.Writer, cells ...string) { fmt.Fprintln(w, "| "+strings.Join(cells, " | ")+" |") }
