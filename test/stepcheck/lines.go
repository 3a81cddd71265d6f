package main

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// lineRanges are some of the lines of a file.
type lineRanges []lineRange

// lineRange includes both of its ends.
type lineRange struct{ first, last int }

// overlap reports whether one of the lines from first to last is in the ranges.
func (ranges lineRanges) overlap(first, last int) bool {
	return slices.ContainsFunc(ranges, func(r lineRange) bool {
		return r.first <= last && first <= r.last
	})
}

// hunkHeader captures the first new line of a hunk, and the number of its new lines unless that is 1.
var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d{1,9})(?:,(\d{1,9}))? @@`)

// addedLines returns the lines of Go files that are newer than the commit base, by file name.
// Moving a file adds no lines. All lines of an untracked file are new.
func addedLines(base string) (map[string]lineRanges, error) {
	// The options override the user's configuration of Git.
	diff, err := output(".", "git", "-c", "core.quotePath=false", "diff", "--no-color", "--no-ext-diff", "--no-prefix",
		"--unified=0", "--inter-hunk-context=0", "--find-renames", "-l0", "--diff-filter=d", base, "--", "*.go")
	if err != nil {
		return nil, err
	}
	added := parseDiff(string(diff))

	untracked, err := output(".", "git", "ls-files", "-z", "--others", "--exclude-standard", "--", "*.go")
	if err != nil {
		return nil, err
	}
	for name := range strings.SplitSeq(string(untracked), "\x00") {
		if name != "" {
			added[name] = lineRanges{{first: 1, last: math.MaxInt}}
		}
	}
	return added, nil
}

// parseDiff returns the lines that a diff without context adds, by file name.
func parseDiff(diff string) map[string]lineRanges {
	added := map[string]lineRanges{}
	var file string
	for line := range strings.Lines(diff) {
		if name, ok := strings.CutPrefix(line, "+++ "); ok {
			file = strings.TrimSpace(name)
			continue
		}
		match := hunkHeader.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		first, _ := strconv.Atoi(match[1]) // the pattern admits only numbers
		count := 1
		if match[2] != "" {
			count, _ = strconv.Atoi(match[2])
		}
		if count > 0 {
			added[file] = append(added[file], lineRange{first: first, last: first + count - 1})
		}
	}
	return added
}
