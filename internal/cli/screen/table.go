package screen

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/charmbracelet/x/ansi"
)

const (
	// gap is the number of spaces between two columns, and narrowGap replaces it if that lets a table fit.
	gap, narrowGap = 3, 2
	// minColumn is the width below which no column shrinks.
	minColumn = 6
)

// Table is an io.Writer that aligns the cells of lines, which are separated by tabs. A line without a tab is printed as a
// paragraph, and ends the table before it. If the screen is too narrow, cells are wrapped.
type Table struct {
	screen Screen
	text   bytes.Buffer
}

// NewTable returns a Table that prints to out when it is flushed.
func NewTable(out io.Writer) *Table { return New(out).Table() }

// Table returns a Table that prints to the screen when it is flushed.
func (s Screen) Table() *Table { return &Table{screen: s} }

func (t *Table) Write(p []byte) (int, error) { return t.text.Write(p) }

// Row adds a line.
func (t *Table) Row(cells ...string) { t.text.WriteString(strings.Join(cells, "\t") + "\n") }

// Flush prints all that was written.
func (t *Table) Flush() error {
	defer t.text.Reset()
	if t.screen.Width == 0 {
		aligned := tabwriter.NewWriter(t.screen, 0, 0, gap, ' ', 0)
		if _, err := aligned.Write(t.text.Bytes()); err != nil {
			return err
		}
		return aligned.Flush()
	}
	var out strings.Builder
	var rows [][]string
	for line := range strings.Lines(t.screen.withDockerFlags(t.text.String())) {
		line = strings.TrimSuffix(line, "\n")
		if strings.Contains(line, "\t") {
			rows = append(rows, strings.Split(line, "\t"))
			continue
		}
		writeRows(&out, rows, t.screen.Width)
		rows = nil
		Screen{Writer: &out, Width: t.screen.Width}.Paragraph("", line)
	}
	writeRows(&out, rows, t.screen.Width)
	_, err := io.WriteString(t.screen, out.String())
	return err
}

func writeRows(out *strings.Builder, rows [][]string, width int) {
	widths, space := fit(rows, width)
	for _, row := range rows {
		var lines []string
		start := 0
		for column, cell := range row {
			for i, part := range Wrap(cell, widths[column]) {
				if i == len(lines) {
					lines = append(lines, "")
				}
				lines[i] += strings.Repeat(" ", max(start-ansi.StringWidth(lines[i]), 0)) + part
			}
			start += widths[column] + space
		}
		for _, line := range lines {
			out.WriteString(strings.TrimRight(line, " ") + "\n")
		}
	}
}

// fit returns the widths of the columns, and the gap between them. It narrows the widest column that can be wrapped between
// words, and splits words only if that is not enough.
func fit(rows [][]string, width int) (widths []int, space int) {
	var longestWords []int
	for _, row := range rows {
		for column, cell := range row {
			if column == len(widths) {
				widths = append(widths, 0)
				longestWords = append(longestWords, 0)
			}
			widths[column] = max(widths[column], ansi.StringWidth(cell))
			for word := range strings.FieldsSeq(cell) {
				longestWords[column] = max(longestWords[column], ansi.StringWidth(word))
			}
		}
	}
	if totalWidth(widths, gap) <= width {
		return widths, gap
	}
	for _, least := range [][]int{longestWords, slices.Repeat([]int{minColumn}, len(widths))} {
		for totalWidth(widths, narrowGap) > width {
			column := widestAbove(widths, least)
			if column < 0 {
				break
			}
			widths[column]--
		}
	}
	return widths, narrowGap
}

func totalWidth(widths []int, space int) int {
	total := -space
	for _, width := range widths {
		total += width + space
	}
	return total
}

// widestAbove returns the widest column that is wider than its entry in least, or -1.
func widestAbove(widths, least []int) int {
	widest := -1
	for column, width := range widths {
		if width > least[column] && (widest < 0 || width > widths[widest]) {
			widest = column
		}
	}
	return widest
}
