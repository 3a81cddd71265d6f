package virtualengine

import (
	"fmt"
	"io"
	"math"
	"os"

	"github.com/skep/skep/bench/figures"
)

// report is the result of a run.
type report struct {
	Engines, Containers, Clients int
	Processors                   int
	LoadBefore, LoadAfter        string // load averages over 1, 5 and 15 minutes
	Figures                      []figure
	Memory                       []sample
	Missed                       int // number of missed goals
}

type figure struct {
	Name  string
	Value float64
	Unit  string
	Goal  *float64 `json:",omitempty"` // maximum; nil for figures without a goal
	Met   *bool    `json:",omitempty"`
}

// sample is the manager's resident memory after a number of create/remove cycles.
type sample struct {
	Cycles int
	MiB    float64
}

func (r *report) addFigure(name string, value float64, unit string) {
	r.Figures = append(r.Figures, figure{Name: name, Value: round(value), Unit: unit})
	fmt.Fprintf(os.Stderr, "%s: %.2f %s\n", name, value, unit)
}

// addMost adds a figure with a maximum as its goal.
func (r *report) addMost(name string, value, goal float64, unit string) {
	met := value <= goal
	if !met {
		r.Missed++
	}
	r.Figures = append(r.Figures, figure{Name: name, Value: round(value), Unit: unit, Goal: &goal, Met: &met})
	fmt.Fprintf(os.Stderr, "%s: %.2f %s (goal: at most %g)\n", name, value, unit, goal)
}

func round(v float64) float64 { return math.Round(v*100) / 100 }

func (r *report) print(w io.Writer) {
	fmt.Fprintf(w, "%d engines, %d containers, %d clients; %d processors, load average %s before and %s after\n\n",
		r.Engines, r.Containers, r.Clients, r.Processors, r.LoadBefore, r.LoadAfter)
	table := figures.NewTable(w, "figure", "measured", "goal", "")
	for _, f := range r.Figures {
		goal, verdict := "", ""
		if f.Goal != nil {
			goal, verdict = fmt.Sprintf("≤ %g %s", *f.Goal, f.Unit), "met"
			if !*f.Met {
				verdict = "MISSED"
			}
		}
		table.Rowf("%s | %.2f %s | %s | %s", f.Name, f.Value, f.Unit, goal, verdict)
	}
	if len(r.Memory) > 0 {
		fmt.Fprint(w, "\nmemory after create/remove cycles:")
		for _, s := range r.Memory {
			fmt.Fprintf(w, "  %d: %.0f MiB", s.Cycles, s.MiB)
		}
		fmt.Fprintln(w)
	}
}
