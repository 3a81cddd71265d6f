package network

import (
	"fmt"
	"os"
	"time"

	"github.com/skep/skep/bench/figures"
)

// newTable prints the title of a section, and the head of its table.
func newTable(title string, head ...string) figures.Table {
	fmt.Printf("\n### %s\n\n", title)
	return figures.NewTable(os.Stdout, head...)
}

// remark prints a sentence below a table.
func remark(format string, args ...any) { fmt.Printf("\n"+format+"\n", args...) }

// goalText formats whether a goal was met.
func goalText(is bool) string {
	if is {
		return "met"
	}
	return "**missed**"
}

func micros(d time.Duration) string { return fmt.Sprintf("%.1f", float64(d.Nanoseconds())/1000) }

func millis(d time.Duration) string { return fmt.Sprintf("%.2f ms", d.Seconds()*1000) }

func megabytes(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/1e6) }
