package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// root is the source tree.
const root = "../.."

// page is a Markdown file of the manual.
type page struct {
	path     string // in the source tree
	blocks   []block
	inline   []string // `code` in the text
	links    []string
	headings map[string]bool // as anchors
}

// block is a fenced code block.
type block struct {
	language string
	line     int
	text     string
}

// script returns the commands of a block: all of one for sh, and what is typed in one for console.
func (b block) script() string {
	switch b.language {
	case "sh":
		return b.text
	case "console":
		var typed strings.Builder
		for line := range strings.Lines(b.text) {
			if command, ok := strings.CutPrefix(strings.TrimLeft(line, " "), "$ "); ok {
				typed.WriteString(command)
			}
		}
		return typed.String()
	}
	return ""
}

var (
	linkPattern   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	inlinePattern = regexp.MustCompile("`([^`]+)`")
	notInAnchor   = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// readPages returns the pages at the top of the source tree, in docs, and in its folders.
func readPages(t *testing.T) []page {
	t.Helper()
	var paths []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "examples/*.md", "examples/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("find %s: %v, %d files", pattern, err, len(found))
		}
		paths = append(paths, found...)
	}
	var pages []page
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, parse(path, string(text)))
	}
	return pages
}

func parse(path, text string) page {
	p := page{path: path, headings: map[string]bool{}}
	var code *block
	var prose strings.Builder
	for i, line := range strings.Split(text, "\n") {
		language, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence && code == nil:
			code = &block{language: language, line: i + 1}
		case fence:
			p.blocks = append(p.blocks, *code)
			code = nil
		case code == nil:
			prose.WriteString(line + "\n")
			if heading, ok := strings.CutPrefix(strings.TrimLeft(line, "#"), " "); ok && line[0] == '#' {
				p.headings[anchor(heading)] = true
			}
		default:
			code.text += line + "\n"
		}
	}
	for _, found := range inlinePattern.FindAllStringSubmatch(prose.String(), -1) {
		p.inline = append(p.inline, strings.ReplaceAll(found[1], "\n", " "))
	}
	for _, found := range linkPattern.FindAllStringSubmatch(prose.String(), -1) {
		p.links = append(p.links, found[1])
	}
	return p
}

// anchor returns the anchor that GitHub gives a heading.
func anchor(heading string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

func TestLinks_lead_to_pages_and_headings(t *testing.T) {
	pages := readPages(t)
	byPath := map[string]page{}
	for _, p := range pages {
		byPath[p.path] = p
	}
	for _, p := range pages {
		for _, link := range p.links {
			if strings.Contains(link, "://") {
				continue
			}
			file, heading, _ := strings.Cut(link, "#")
			target := p.path
			if file != "" {
				target = filepath.Join(filepath.Dir(p.path), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link to %s: %v", p.path, link, err)
			} else if heading != "" && !byPath[target].headings[heading] {
				t.Errorf("%s: %s has no such heading", p.path, link)
			}
		}
	}
}
