package docs

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// setUpBlocks returns the tutorial's blocks up to the point where the site is complete, and the trials begin.
func setUpBlocks(t *testing.T) []block {
	t.Helper()
	const path = root + "/docs/start/tutorial.md"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	setUp, _, _ := strings.Cut(string(text), "\n## Pull a plug\n")
	return parse(path, setUp).blocks
}

// Each command of a pipe, a chain or a substitution counts.
func TestTutorial_takesSixCommandsOnTheLaptopAndFewLines(t *testing.T) {
	commands := 0
	lines := 0
	for _, b := range setUpBlocks(t) {
		for _, s := range statements(t, "the tutorial", b.script()) {
			commands += len(s.commands)
		}
		if b.language == "sh" && !strings.HasPrefix(b.text, "# on the laptop\n") {
			t.Errorf("the block in line %d does not run on the laptop", b.line)
		}
		for line := range strings.Lines(b.text) {
			isConfiguration := b.language != "sh" && b.language != "text"
			if isConfiguration && !strings.HasPrefix(line, "#") {
				lines++
			}
		}
	}
	if commands != 6 || lines > 15 {
		t.Errorf("the tutorial has %d commands and %d lines of configuration, want 6 and at most 15", commands, lines)
	}
}

func TestTutorial_showsLinesOfTheExample(t *testing.T) {
	example, err := os.ReadFile(root + "/examples/shop/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	blocks := setUpBlocks(t)
	i := slices.IndexFunc(blocks, func(b block) bool { return b.language == "yaml" })
	if i < 0 {
		t.Fatal("the tutorial shows no Compose file")
	}
	rest := string(example)
	for line := range strings.Lines(blocks[i].text) {
		var found bool
		if _, rest, found = strings.Cut(rest, line); !found {
			t.Fatalf("examples/shop/compose.yaml lacks %q, or has it elsewhere", line)
		}
	}
}
