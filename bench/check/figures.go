package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"golang.org/x/perf/benchfmt"
)

// units are the units that are compared. A figure may grow by the tolerance, or by the slack if it
// is small, because the runtime sometimes allocates too.
var units = map[string]struct{ tolerance, slack float64 }{
	"allocs/op":     {0.1, 2},
	"allocs/task":   {0.1, 0.5},
	"B/op":          {0.15, 256},
	"B-live/task":   {0.2, 64},
	"bytes":         {0.05, 0},
	"requests/task": {0, 0.5},
	"messages":      {0, 0},

	// In virtual time, the order of goroutines and the phase of timers still differ between runs.
	"virtual-ms":         {0.15, 1},
	"messages/burst":     {0.15, 0},
	"requests/100-tasks": {0.1, 3},
}

// figures are indexed by benchmark and unit.
type figures map[string]map[string]float64

func read(r io.Reader, name string) (figures, error) {
	all := figures{}
	for lines := benchfmt.NewReader(r, name); ; {
		if !lines.Scan() {
			return all, lines.Err()
		}
		switch line := lines.Result().(type) {
		case *benchfmt.SyntaxError:
			return nil, line
		case *benchfmt.Result:
			of := map[string]float64{}
			for _, v := range line.Values {
				if _, counts := units[v.Unit]; counts {
					of[v.Unit] = v.Value
				}
			}
			all[line.Name.String()] = of
		}
	}
}

func write(w io.Writer, all figures) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(w, "Benchmark%s 1", name)
		for _, unit := range slices.Sorted(maps.Keys(all[name])) {
			fmt.Fprintf(w, " %.5g %s", all[name][unit], unit)
		}
		fmt.Fprintln(w)
	}
}

// compare describes all figures that have become worse.
func compare(was, is figures) (worse []string) {
	for _, name := range slices.Sorted(maps.Keys(was)) {
		if is[name] == nil {
			worse = append(worse, name+" is missing")
			continue
		}
		for _, unit := range slices.Sorted(maps.Keys(was[name])) {
			old, now, may := was[name][unit], is[name][unit], units[unit]
			if now > old*(1+may.tolerance)+may.slack {
				worse = append(worse, fmt.Sprintf("%s: %s %s, and was %s", name, short(now), unit, short(old)))
			}
		}
	}
	return worse
}

func short(f float64) string { return strings.TrimSuffix(fmt.Sprintf("%.1f", f), ".0") }
