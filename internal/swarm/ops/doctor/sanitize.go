package doctor

import (
	"strings"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// The limits of a node's facts.
const (
	maxItems = 64   // of each list
	maxText  = 1024 // bytes
)

// limitLists cuts each list to maxItems.
func (f *NodeFacts) limitLists() {
	f.Disks = f.Disks[:min(len(f.Disks), maxItems)]
	f.Survey.Paths = f.Survey.Paths[:min(len(f.Survey.Paths), maxItems)]
	f.Notes = f.Notes[:min(len(f.Notes), maxItems)]
	if len(f.Findings) > maxItems {
		f.Findings = append(f.Findings[:maxItems-1], finding.Finding{
			Check: finding.Node, Cause: "The node has more findings than are shown.", Remedy: "Run skep doctor there.",
		})
	}
}

// cleanTexts cuts each text to maxText, and makes it safe for a terminal.
func (f *NodeFacts) cleanTexts() {
	texts := []*string{&f.Version, &f.Error, &f.Engine.Error, &f.Engine.Version, &f.Survey.Error}
	for i := range f.Disks {
		texts = append(texts, &f.Disks[i].Dir, &f.Disks[i].Error)
	}
	for i := range f.Survey.Paths {
		texts = append(texts, &f.Survey.Paths[i].Peer, &f.Survey.Paths[i].Address)
	}
	cleanFindings(f.Findings)
	cleanFindings(f.Notes)
	for _, text := range texts {
		*text = printable(*text)
	}
}

// cleanFindings also gives a subject to each finding that has none: its cause, without the details after a colon.
func cleanFindings(all []finding.Finding) {
	for i := range all {
		f := &all[i]
		if f.Subject == "" {
			f.Subject, _, _ = strings.Cut(f.Cause, ": ")
		}
		for _, text := range []*string{(*string)(&f.Check), &f.Node, &f.Peer, &f.Subject, &f.Cause, &f.Remedy} {
			*text = printable(*text)
		}
	}
}

// printable makes a text safe for a terminal, and cuts it to maxText. It cuts between two clauses if it can, because half
// of a command may do something else.
func printable(text string) string {
	if len(text) > maxText {
		text = text[:maxText]
		if end := max(strings.LastIndex(text, ". "), strings.LastIndex(text, "; ")); end > 0 {
			text = text[:end] + "."
		}
	}
	return words.Printable(strings.ToValidUTF8(text, ""))
}
