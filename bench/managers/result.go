package managers

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
)

// result is the result of one run, in the format of -json.
type result struct {
	Managers string // name and version
	Machine  string
	At       time.Time

	Nodes, Tasks, Services, Networks int
	Figures                          []figure
}

// figure is a measured value. Lower is better, unless More is set.
type figure struct {
	What  string
	Value float64
	Unit  string
	More  bool `json:",omitempty"`
}

func (f figure) String() string { return strings.TrimSpace(number(f.Value) + " " + f.Unit) }

// number formats v with three significant digits.
func number(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v >= 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// find returns the figure with this name, if it was measured.
func (r *result) find(what string) (figure, bool) {
	i := slices.IndexFunc(r.Figures, func(f figure) bool { return f.What == what })
	if i < 0 {
		return figure{}, false
	}
	return r.Figures[i], true
}

// setting says what was measured, and where.
func (r *result) setting() string {
	return fmt.Sprintf("%s; %d simulated nodes, %d tasks of %d services in %d networks; %s",
		r.Managers, r.Nodes, r.Tasks, r.Services, r.Networks, r.Machine)
}

func (r *result) print(w io.Writer) {
	fmt.Fprintf(w, "%s\n\n", r.setting())
	table := figures.NewTable(w, "figure", "measured")
	for _, f := range r.Figures {
		table.Row(f.What, f.String())
	}
}

func writeJSON(path string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

func readJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
