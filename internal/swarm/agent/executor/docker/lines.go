package docker

import (
	"bufio"
	"bytes"
	"io"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// enginePart is the maximum size of a log message in the engine. It splits longer lines into
	// parts, each with the line's time and details.
	enginePart = 16 << 10
	// maxLine is the maximum length of a log line. Longer lines are split.
	maxLine = 256 << 10
)

// lineEmitter emits whole lines, and records the time of the last one.
type lineEmitter struct {
	emit    func(*swarmv1.LogMessage) error
	last    time.Time // of the last line
	emitErr error     // returned by emit
}

func (t *lineEmitter) emitLine(m *swarmv1.LogMessage) error {
	if t.emitErr = t.emit(m); t.emitErr != nil {
		return t.emitErr
	}
	t.last = m.GetTimestamp().AsTime()
	return nil
}

// lineAssembler assembles lines from the engine's log messages. Each call of Write must pass one
// message.
type lineAssembler struct {
	*lineEmitter
	stream  swarmv1.LogStream
	partial *swarmv1.LogMessage // an incomplete line
}

func (l *lineAssembler) Write(message []byte) (int, error) {
	head, text := splitHeader(message)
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
func (l *lineAssembler) flush() error {
	line := l.partial
	if l.partial = nil; line == nil || l.emitErr != nil {
		return l.emitErr
	}
	return l.emitLine(line)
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
