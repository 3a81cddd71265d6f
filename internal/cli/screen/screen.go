// Package screen lays text out for a terminal: it wraps lines and tables, and adds colour. Output that goes to a pipe or a file
// gets no colour, and its lines stay whole, because programs read them.
package screen

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/charmbracelet/x/ansi"
	"golang.org/x/term"
)

// Columns is the width of the help, and of a terminal that does not report its own.
const Columns = 80

// Screen is an output stream with its properties.
type Screen struct {
	io.Writer
	// Width is the number of columns. It is 0 if lines must stay whole.
	Width   int
	Colored bool
}

// New returns the Screen of a stream. A terminal gets colour, unless $NO_COLOR is set or the terminal is dumb.
func New(out io.Writer) Screen {
	s := Screen{Writer: out}
	if !IsTerminal(out) {
		return s
	}
	s.Colored = os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	s.Width = Columns
	if width, _, err := term.GetSize(int(fileOf(out).Fd())); err == nil && width > 0 {
		s.Width = width
	}
	return s
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	file := fileOf(stream)
	return file != nil && term.IsTerminal(int(file.Fd()))
}

// fileOf returns the file of a reader or writer, or nil.
func fileOf(stream any) *os.File {
	if w, hasFlags := stream.(*dockerFlagWriter); hasFlags {
		stream = w.out
	}
	file, _ := stream.(*os.File)
	return file
}

// Color is the code of a colour in a terminal. The zero value is none.
type Color string

// The colours.
const (
	Red    Color = "\x1b[1;31m"
	Green  Color = "\x1b[32m"
	Yellow Color = "\x1b[33m"
	reset        = "\x1b[0m"
)

// Paint returns a text in a colour, if the screen has colours.
func (s Screen) Paint(color Color, text string) string {
	if !s.Colored || color == "" || text == "" {
		return text
	}
	return string(color) + text + reset
}

// Paragraph prints a text, wrapped between words. Its first line begins with prefix, and the others with as many spaces.
func (s Screen) Paragraph(prefix, text string) {
	lines := []string{text}
	if s.Width > 0 {
		lines = Wrap(s.withDockerFlags(text), s.Width-ansi.StringWidth(prefix))
	}
	for _, line := range lines {
		fmt.Fprintln(s, prefix+line)
		prefix = strings.Repeat(" ", ansi.StringWidth(prefix))
	}
}

// Wrap returns a text as lines of at most width columns. It splits a word only if that is longer than a line. A colour
// ends with its line, and begins again on the next one.
func Wrap(text string, width int) (lines []string) {
	width = max(width, 1)
	line := ""
	for word := range strings.FieldsSeq(text) { // ansi.Wrap would also break at the hyphens of names and flags
		if line != "" && ansi.StringWidth(line+" "+word) <= width {
			line += " " + word
			continue
		}
		if line != "" {
			lines = append(lines, line)
		}
		parts := strings.Split(ansi.Hardwrap(word, width, true), "\n")
		lines = append(lines, parts[:len(parts)-1]...)
		line = parts[len(parts)-1]
	}
	return continueColors(append(lines, line))
}

func continueColors(lines []string) []string {
	open := ""
	for i := range lines {
		lines[i] = open + lines[i]
		open = ""
		if codes := colorCode.FindAllString(lines[i], -1); len(codes) > 0 && codes[len(codes)-1] != reset {
			open = codes[len(codes)-1]
			lines[i] += reset
		}
	}
	return lines
}

var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*m")
