package streams

import (
	"bytes"
	"context"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
)

// line is a line of a log.
type line struct {
	Time  time.Time `json:"time,omitzero"`
	Task  string    `json:"task,omitempty"`
	Error bool      `json:"error,omitempty"` // of the error output
	Parts []part    `json:"parts"`
}

// maxLine is how many bytes of a line are shown.
const maxLine = 32 << 10

// read sends the lines of a log until it ends or ctx is done.
func (s *source) read(ctx context.Context, o options, lines chan<- line) error {
	if s.parts != nil {
		return s.readParts(ctx, o, lines)
	}
	log, err := s.open(ctx, o)
	if err != nil {
		return err
	}
	defer log.Close()
	send := func(isError bool) *lineWriter {
		return &lineWriter{emit: func(text []byte) error {
			l := s.parse(text)
			l.Error = isError
			select {
			case lines <- l:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}}
	}
	out, complaints := send(false), send(true)
	if s.tty {
		_, err = io.Copy(out, log)
	} else {
		_, err = stdcopy.StdCopy(out, complaints, log)
	}
	if err == nil {
		err = out.flush()
	}
	if err == nil {
		err = complaints.flush()
	}
	return err
}

// parse splits a line of Docker into its time, its details if there are any, and its text.
func (s *source) parse(text []byte) line {
	var l line
	rest := string(text)
	if stamp, after, ok := strings.Cut(rest, " "); ok {
		if t, err := time.Parse(time.RFC3339Nano, stamp); err == nil {
			l.Time, rest = t, after
		}
	}
	if s.Tasks {
		details, after, _ := strings.Cut(rest, " ")
		l.Task, rest = s.names.of(detail(details, "com.docker.swarm.task.id")), after
	}
	l.Parts = parseANSI(rest)
	return l
}

// detail returns the value of a key in "a=1,b=2".
func detail(details, key string) string {
	for d := range strings.SplitSeq(details, ",") {
		if name, value, _ := strings.Cut(d, "="); name == key {
			if plain, err := url.QueryUnescape(value); err == nil {
				return plain
			}
		}
	}
	return ""
}

// lineWriter calls emit with each line that is written to it, without its end. Of long lines it keeps
// the beginning.
type lineWriter struct {
	emit func([]byte) error
	line []byte
	more bool // the line has begun, but may still be empty
}

func (w *lineWriter) Write(b []byte) (int, error) {
	written := len(b)
	for len(b) > 0 {
		text, rest, ended := bytes.Cut(b, []byte("\n"))
		w.line = append(w.line, text[:min(len(text), maxLine-min(len(w.line), maxLine))]...)
		w.more = true
		if ended {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
		b = rest
	}
	return written, nil
}

// flush emits a line that has no end yet.
func (w *lineWriter) flush() error {
	if !w.more {
		return nil
	}
	text := w.line
	w.line, w.more = w.line[:0], false
	return w.emit(text)
}
