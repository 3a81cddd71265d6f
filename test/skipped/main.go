// Skipped prints why tests were skipped, with one line for each reason. It reads test events as written
// by `go test -json` and gotestsum:
//
//	go run ./test/skipped <bin/test-unit.json
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
)

// logLine matches the first line of a message that a test has logged, and captures its text.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "skipped:", err)
		os.Exit(1)
	}
}

func run(events io.Reader, out io.Writer) error {
	skipped, err := skippedByReason(events)
	if err != nil {
		return err
	}
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		tests := skipped[reason]
		names := tests[0]
		if len(tests) > 1 {
			names += fmt.Sprintf(" and %d more", len(tests)-1)
		}
		fmt.Fprintf(out, "skipped: %s (%s)\n", reason, names)
	}
	return nil
}

// skippedByReason returns the names of the skipped tests. The reason of a test is its last message.
func skippedByReason(events io.Reader) (map[string][]string, error) {
	skipped := map[string][]string{}
	lastMessage := map[string]string{}
	for decoder := json.NewDecoder(events); ; {
		var event struct{ Action, Package, Test, Output string }
		err := decoder.Decode(&event)
		if errors.Is(err, io.EOF) {
			return skipped, nil
		}
		if err != nil {
			return nil, err
		}
		key := event.Package + " " + event.Test
		if match := logLine.FindStringSubmatch(event.Output); match != nil {
			lastMessage[key] = match[1]
		}
		if event.Action == "skip" && event.Test != "" {
			reason := cmp.Or(lastMessage[key], "no reason given")
			skipped[reason] = append(skipped[reason], event.Test)
		}
	}
}
