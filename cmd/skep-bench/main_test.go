package main

import (
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/skep/skep/bench/scenario"
)

func TestParse_acceptsAllCommandLinesOfTheManual(t *testing.T) {
	var pages []byte
	for _, path := range []string{"../../docs/reference/benchmarks.md", "../../docs/design/benchmarks.md"} {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page...)
	}
	shown := map[string]bool{}
	for _, line := range regexp.MustCompile("skep-bench ([a-z]+)([^`#\n]*)").FindAllStringSubmatch(string(pages), -1) {
		name, args := line[1], strings.Fields(line[2])
		shown[name] = true
		if _, err := parse(name, args, new(scenario.Env), io.Discard); err != nil {
			t.Errorf("%s: %v", line[0], err)
		}
	}
	for _, c := range commands() {
		if !shown[c.name] {
			t.Errorf("the manual lacks the scenario %s", c.name)
		}
	}
}

func TestParse_refusesMistakes(t *testing.T) {
	for _, line := range []string{"nothing", "deploy -nothing", "deploy -runs 0", "network paths", "services -rows all"} {
		words := strings.Fields(line)
		if _, err := parse(words[0], words[1:], new(scenario.Env), io.Discard); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}
