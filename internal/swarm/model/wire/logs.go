package wire

import "time"

// LogsPath is the route of the merged logs of stacks and services. Its response has a LogLine on each line.
const LogsPath = "/skep/logs"

// LogLine is a line that a task has written, or a report of missing lines.
type LogLine struct {
	Time time.Time `json:",omitzero"`
	// Service is a full name. Task is a slot, the hostname of a global service's node, or the beginning of an ID.
	Service, Task string `json:",omitempty"`
	Stderr        bool   `json:",omitempty"`
	// Notice is set if skep has written the text, because lines are missing.
	Notice bool   `json:",omitempty"`
	Text   string `json:",omitempty"`
	// Error is set on the last line of an incomplete log.
	Error string `json:",omitempty"`
}
