package streams

import (
	"image/color"
	"strconv"
	"strings"
	"unicode"

	"github.com/charmbracelet/x/ansi"
)

// part is text of one style. The style is names of CSS classes: bold, dim, italic, underline, and
// colours from fg0 to fg15 and from bg0 to bg15.
type part struct {
	Text  string `json:"text"`
	Style string `json:"style,omitempty"`
}

// parseANSI splits a line at its colour codes. All other codes and control characters are removed, so
// that a log cannot change more than its own text.
func parseANSI(text string) []part {
	text = strings.TrimRight(text, "\r")
	// Programs return to the start of a line to show progress. A terminal keeps what comes last.
	text = text[strings.LastIndexByte(text, '\r')+1:]
	if !strings.Contains(text, "\x1b") { // most lines
		return appendText(nil, text, style{})
	}
	var parts []part
	var now style
	var plain strings.Builder
	parser := ansi.GetParser()
	defer ansi.PutParser(parser)
	parser.SetHandler(ansi.Handler{
		Print:   func(r rune) { plain.WriteRune(r) },
		Execute: func(control byte) { plain.WriteRune(rune(control)) },
		HandleCsi: func(command ansi.Cmd, codes ansi.Params) {
			if command == 'm' {
				parts = appendText(parts, plain.String(), now)
				plain.Reset()
				now = now.with(codes)
			}
		},
	})
	parser.Parse([]byte(strings.ToValidUTF8(text, "\uFFFD")))
	return appendText(parts, plain.String(), now)
}

// appendText adds the printable characters of a text, to the last part if that has the same style.
func appendText(parts []part, text string, s style) []part {
	text = strings.Map(printable, strings.ToValidUTF8(text, "\uFFFD"))
	if text == "" {
		return parts
	}
	if last := len(parts) - 1; last >= 0 && parts[last].Style == s.String() {
		parts[last].Text += text
		return parts
	}
	return append(parts, part{text, s.String()})
}

// printable removes control characters, and those that change the direction of the text around them.
func printable(r rune) rune {
	if r == '\t' || !unicode.IsControl(r) && !unicode.Is(unicode.Bidi_Control, r) {
		return r
	}
	return -1
}

// style is what colour codes have set. Colours are 1 more than their number, so that 0 is none.
type style struct {
	bold, dim, italic, underline, inverse bool
	fg, bg                                int
}

func (s style) String() string {
	var classes []string
	for _, c := range []struct {
		on   bool
		name string
	}{{s.bold, "bold"}, {s.dim, "dim"}, {s.italic, "italic"}, {s.underline, "underline"}, {s.inverse, "inverse"}} {
		if c.on {
			classes = append(classes, c.name)
		}
	}
	if s.fg > 0 {
		classes = append(classes, "fg"+strconv.Itoa(s.fg-1))
	}
	if s.bg > 0 {
		classes = append(classes, "bg"+strconv.Itoa(s.bg-1))
	}
	return strings.Join(classes, " ")
}

// with returns the style after some codes.
func (s style) with(codes ansi.Params) style {
	if len(codes) == 0 {
		return style{}
	}
	for i := 0; i < len(codes); i++ {
		switch c := codes[i].Param(0); {
		case c == 0:
			s = style{}
		case c == 1:
			s.bold = true
		case c == 2:
			s.dim = true
		case c == 3:
			s.italic = true
		case c == 4:
			s.underline = true
		case c == 7:
			s.inverse = true
		case c == 22:
			s.bold, s.dim = false, false
		case c == 23:
			s.italic = false
		case c == 24:
			s.underline = false
		case c == 27:
			s.inverse = false
		case c >= 30 && c <= 37:
			s.fg = c - 30 + 1
		case c >= 90 && c <= 97:
			s.fg = c - 90 + 8 + 1
		case c == 39:
			s.fg = 0
		case c >= 40 && c <= 47:
			s.bg = c - 40 + 1
		case c >= 100 && c <= 107:
			s.bg = c - 100 + 8 + 1
		case c == 49:
			s.bg = 0
		case c == 38 || c == 48:
			var given color.Color
			used := ansi.ReadStyleColor(codes[i:], &given)
			if used == 0 || given == nil {
				return s
			}
			i += used - 1
			if nearest := int(ansi.Convert16(given)) + 1; c == 38 {
				s.fg = nearest
			} else {
				s.bg = nearest
			}
		}
	}
	return s
}
