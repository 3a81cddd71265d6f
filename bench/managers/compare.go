package managers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/scenario"
)

// NewCompare defines the flags of the scenario compare, and returns the scenario.
func NewCompare(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	t := newTrial(flags, env)
	runs := flags.Int("runs", 3, "number of measurements of each system")
	flags.Func("against", "another skep executable, to compare with instead of Docker", func(path string) (err error) {
		if _, err := os.Stat(path); err != nil {
			return err
		}
		t.systems = []string{baseline, skep}
		t.baseline, err = filepath.Abs(path)
		return err
	})
	t.load.sizeFlags(flags)
	return func(ctx context.Context) error { return t.compare(ctx, *runs) }
}

func (t *trial) compare(ctx context.Context, runs int) error {
	if err := os.MkdirAll(t.out, 0o755); err != nil {
		return err
	}
	c := comparison{}
	for run := range runs {
		for _, kind := range t.systems {
			fmt.Fprintf(os.Stderr, "run %d of %d: %s\n", run+1, runs, kind)
			seen, err := t.run(ctx, kind)
			if err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
			c[kind] = append(c[kind], seen)
			// Intermediate results are kept in case a later run fails.
			if err := writeJSON(filepath.Join(t.out, "compare.json"), c); err != nil {
				return err
			}
		}
	}
	table, err := os.Create(filepath.Join(t.out, "compare.md"))
	if err != nil {
		return err
	}
	c.print(io.MultiWriter(table, os.Stdout))
	return errors.Join(table.Close(), c.plot(filepath.Join(t.out, "compare.png")))
}

// comparison has the results of each system, run by run.
type comparison map[string][]result

// rival returns the system that skep is compared with.
func (c comparison) rival() string {
	if len(c[baseline]) > 0 {
		return baseline
	}
	return docker
}

func (c comparison) rivalTitle() string {
	return map[string]string{docker: "Docker's swarm mode", baseline: "the baseline"}[c.rival()]
}

// row is one figure for both systems.
type row struct {
	what, unit  string
	rival, skep []float64
	better      float64 // factor by which skep is better; 0 if undefined
}

func (c comparison) rows() []row {
	var rows []row
	for _, kind := range []string{c.rival(), skep} {
		for _, r := range c[kind] {
			for _, f := range r.Figures {
				if !slices.ContainsFunc(rows, func(r row) bool { return r.what == f.What }) {
					rows = append(rows, c.row(f))
				}
			}
		}
	}
	return rows
}

func (c comparison) row(f figure) row {
	values := func(kind string) (all []float64) {
		for _, r := range c[kind] {
			if f, ok := r.find(f.What); ok {
				all = append(all, f.Value)
			}
		}
		return all
	}
	r := row{what: f.What, unit: f.Unit, rival: values(c.rival()), skep: values(skep)}
	if len(r.rival) > 0 && len(r.skep) > 0 {
		r.better = better(figures.Median(r.rival), figures.Median(r.skep), f.More)
	}
	return r
}

// better returns the factor by which ours is better than theirs, or 0 if one of them is zero.
func better(theirs, ours float64, more bool) float64 {
	if theirs <= 0 || ours <= 0 {
		return 0
	}
	if more {
		return ours / theirs
	}
	return theirs / ours
}

// minAdvantage is the minimum factor for skep to count as ahead: smaller differences occur between
// two runs of the same system.
const minAdvantage = 1.05

func (c comparison) print(w io.Writer) {
	for _, kind := range []string{c.rival(), skep} {
		if all := c[kind]; len(all) > 0 {
			fmt.Fprintf(w, "%s: %s; medians of %d, with the least and the most\n\n", kind, all[0].setting(), len(all))
		}
	}
	table := figures.NewTable(w, "", c.rivalTitle(), "skep", "times better")
	var behind []string
	for _, r := range c.rows() {
		times := ""
		if r.better > 0 {
			times = number(r.better)
			if r.better < minAdvantage {
				times = "**" + times + "**"
				behind = append(behind, r.what)
			}
		}
		table.Row(r.what, cell(r.rival, r.unit), cell(r.skep, r.unit), times)
	}
	switch {
	case len(c[c.rival()]) == 0 || len(c[skep]) == 0:
	case len(behind) == 0:
		fmt.Fprintln(w, "\nskep is ahead in all of them.")
	default:
		fmt.Fprintf(w, "\nskep is not ahead in:\n\n- %s\n", strings.Join(behind, "\n- "))
	}
}

func cell(values []float64, unit string) string {
	if len(values) == 0 {
		return ""
	}
	text := figure{Value: figures.Median(values), Unit: unit}.String()
	if len(values) > 1 {
		text += fmt.Sprintf(" (%s–%s)", number(slices.Min(values)), number(slices.Max(values)))
	}
	return text
}
