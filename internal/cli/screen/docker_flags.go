package screen

import (
	"io"
	"regexp"
	"strings"
)

// swarmCommand matches the start of a docker command that works on the whole swarm. It leaves out the commands for one
// machine, such as docker swarm leave.
var swarmCommand = regexp.MustCompile(`\bdocker (` +
	`(service|node|stack|volume|network|secret|config|tag|push|top|attach|export|commit|cp|stats|events)\b|` +
	`swarm (ca|update|join-token|unlock-key)\b)`)

// AddDockerFlags returns a text in which the advised docker commands have flags that select their API.
func AddDockerFlags(text string, flags []string) string {
	if len(flags) == 0 {
		return text
	}
	return swarmCommand.ReplaceAllStringFunc(text, func(command string) string {
		return "docker " + strings.Join(flags, " ") + strings.TrimPrefix(command, "docker")
	})
}

// WithDockerFlags returns a stream that applies [AddDockerFlags] to each write. It is only for messages, never for data.
func WithDockerFlags(out io.Writer, flags []string) io.Writer {
	return &dockerFlagWriter{out: out, flags: flags}
}

type dockerFlagWriter struct {
	out   io.Writer
	flags []string
}

func (w *dockerFlagWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.out, AddDockerFlags(string(p), w.flags)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// withDockerFlags returns a text as the screen will write it. It comes before a text is wrapped, which may split a command.
func (s Screen) withDockerFlags(text string) string {
	if w, hasFlags := s.Writer.(*dockerFlagWriter); hasFlags {
		return AddDockerFlags(text, w.flags)
	}
	return text
}
