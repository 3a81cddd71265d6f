// Package loglines splits a container's log, as the engine sends it, into lines with their times and details.
package loglines

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/logcursor"
)

const (
	// enginePart is the maximum size of a log message in the engine. It splits longer lines into
	// parts, each with the line's time and details.
	enginePart = 16 << 10
	// maxLine is the maximum length of a log line. Longer lines are split.
	maxLine = 256 << 10
)

// Emitter emits each line of a log once. It joins the parts of a line that follow each other, and keeps the order of
// the log.
type Emitter struct {
	emit    func(*swarmv1.LogMessage) error
	cursor  logcursor.Cursor
	partial *swarmv1.LogMessage // an incomplete line that was not emitted yet
	emitErr error               // returned by emit
}

// NewEmitter returns an Emitter that passes each line to emit.
func NewEmitter(emit func(*swarmv1.LogMessage) error) *Emitter { return &Emitter{emit: emit} }

// Copy emits the lines of one response of the engine, which must have timestamps and details. tty is set if the
// container has a terminal.
func (e *Emitter) Copy(body io.Reader, tty bool) (err error) {
	e.cursor.Rewind()
	stdout := &lineAssembler{Emitter: e, stream: swarmv1.LogStream_LOG_STREAM_STDOUT}
	stderr := &lineAssembler{Emitter: e, stream: swarmv1.LogStream_LOG_STREAM_STDERR}
	if tty {
		err = copyTerminal(stdout, body)
	} else {
		_, err = stdcopy.StdCopy(stdout, stderr, body)
	}
	return errors.Join(err, e.flush())
}

// End completes the last lines of a container that has ended, so that readers do not wait for their rest.
func (e *Emitter) End() error {
	for _, m := range e.cursor.LineBreaks() {
		if err := e.emit(m); err != nil {
			return err
		}
	}
	return nil
}

// Position returns the position after the last emitted line.
func (e *Emitter) Position() logcursor.Position { return e.cursor.Position }

// Err returns the error with which emit has refused a line, or nil.
func (e *Emitter) Err() error { return e.emitErr }

func (e *Emitter) emitLine(m *swarmv1.LogMessage) error {
	if isNew, _ := e.cursor.Advance(m); isNew {
		e.emitErr = e.emit(m)
	}
	return e.emitErr
}

// lineAssembler assembles lines from the engine's log messages. Each call of Write must pass one
// message.
type lineAssembler struct {
	*Emitter
	stream swarmv1.LogStream
}

func (l *lineAssembler) Write(message []byte) (int, error) {
	head, text := splitHeader(message)
	if l.partial != nil && l.partial.GetStream() != l.stream {
		if err := l.flush(); err != nil {
			return 0, err
		}
	}
	if l.partial == nil {
		l.partial = &swarmv1.LogMessage{Stream: l.stream}
		l.partial.Timestamp, l.partial.Attrs = parseHeader(head)
	}
	l.partial.Data = append(l.partial.Data, text...)
	if bytes.HasSuffix(text, []byte("\n")) || len(l.partial.Data) >= maxLine {
		return len(message), l.flush()
	}
	return len(message), nil
}

// flush emits a line that has no line break.
func (e *Emitter) flush() error {
	line := e.partial
	if e.partial = nil; line == nil || e.emitErr != nil {
		return e.emitErr
	}
	return e.emitLine(line)
}

// splitHeader splits a message "TIME DETAILS text". The details may be empty.
func splitHeader(message []byte) (head, text []byte) {
	first := bytes.IndexByte(message, ' ')
	if first < 0 {
		return nil, message
	}
	second := bytes.IndexByte(message[first+1:], ' ')
	if second < 0 {
		return nil, message
	}
	end := first + 1 + second
	return message[:end], message[end+1:]
}

// parseHeader parses the time and the details, which have the form NAME=VALUE,... and are
// URL-encoded.
func parseHeader(head []byte) (*timestamppb.Timestamp, []*swarmv1.LogAttr) {
	moment, details, _ := strings.Cut(string(head), " ")
	at, err := time.Parse(time.RFC3339Nano, moment)
	if err != nil {
		return nil, nil
	}
	var attrs []*swarmv1.LogAttr
	for pair := range strings.SplitSeq(details, ",") {
		key, value, _ := strings.Cut(pair, "=")
		key, keyErr := url.QueryUnescape(key)
		value, valueErr := url.QueryUnescape(value)
		if key != "" && keyErr == nil && valueErr == nil {
			attrs = append(attrs, &swarmv1.LogAttr{Key: key, Value: value})
		}
	}
	return timestamppb.New(at), attrs
}

// copyTerminal splits a terminal's log, which has no frames, and writes one message at a time to
// out.
func copyTerminal(out io.Writer, body io.Reader) error {
	records := newTTYReader(body)
	for {
		record, err := records.next()
		if len(record) > 0 {
			if _, err := out.Write(record); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// ttyReader splits a terminal's log into the engine's messages. They have no frames: a message
// ends with a line break or at the maximum size.
type ttyReader struct{ in *bufio.Reader }

func newTTYReader(body io.Reader) ttyReader { return ttyReader{bufio.NewReaderSize(body, 4<<10)} }

// next returns the next message. With an error, it returns the incomplete message.
func (r ttyReader) next() ([]byte, error) {
	var record []byte
	for range 2 { // time and details
		part, err := r.in.ReadBytes(' ')
		if record = append(record, part...); err != nil {
			return record, err
		}
	}
	for text := 0; text < enginePart; {
		c, err := r.in.ReadByte()
		if err != nil {
			return record, err
		}
		record, text = append(record, c), text+1
		if c == '\n' {
			break
		}
	}
	return record, nil
}
