// Package figures summarizes measured values, and prints them as Markdown tables.
package figures

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// Quantile returns the value that follows a share, from 0 to 1, of the sorted values: the least for 0, and the
// greatest for 1. It returns zero if there are no values.
func Quantile[T cmp.Ordered](values []T, share float64) (quantile T) {
	if len(values) == 0 {
		return quantile
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[min(int(share*float64(len(sorted))), len(sorted)-1)]
}

// Median returns the middle value, or the greater of the two in the middle.
func Median[T cmp.Ordered](values []T) T { return Quantile(values, 0.5) }

// Seconds formats the median, the shortest and the longest of the times. It returns "" if there are none.
func Seconds(times []time.Duration, decimals int) string {
	if len(times) == 0 {
		return ""
	}
	at := func(share float64) string { return fmt.Sprintf("%.*f", decimals, Quantile(times, share).Seconds()) }
	return fmt.Sprintf("%s s (%s–%s)", at(0.5), at(0), at(1))
}

// Table prints each row at once, so that a scenario that fails leaves its earlier figures.
type Table struct{ w io.Writer }

// NewTable prints the head of a table.
func NewTable(w io.Writer, titles ...string) Table {
	t := Table{w}
	t.Row(titles...)
	fmt.Fprintln(w, strings.Repeat("|---", len(titles))+"|")
	return t
}

// Row prints a row.
func (t Table) Row(cells ...string) { fmt.Fprintln(t.w, "| "+strings.Join(cells, " | ")+" |") }

// Rowf prints a row from a format that has " | " between the cells.
func (t Table) Rowf(format string, args ...any) { t.Row(fmt.Sprintf(format, args...)) }
