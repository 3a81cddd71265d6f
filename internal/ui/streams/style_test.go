package streams

import (
	"os"
	"regexp"
	"testing"
)

// Many programs write all their logs to stderr.
func TestLogs_markStderrWithoutAColour(t *testing.T) {
	style, err := os.ReadFile("assets/logs.css")
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`\.error \{[^}]*var\(--line\b`).Match(style) {
		t.Error("the mark of stderr does not have the colour of lines")
	}
}
