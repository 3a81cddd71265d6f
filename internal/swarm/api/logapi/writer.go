package logapi

import (
	"bytes"
	"encoding/binary"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

// maxPartialLines is how many bytes of incomplete lines are buffered. Beyond that, pieces of
// lines are sent.
const maxPartialLines = 1 << 20

// timestampFormat is RFC 3339 with all nine decimals, so that lines are aligned.
const timestampFormat = "2006-01-02T15:04:05.000000000Z07:00"

// Stream numbers in a multiplexed response.
const (
	frameStdout = 1
	frameStderr = 2
	frameError  = 3 // clients print it and exit with an error
)

// logFormat encodes a log for a client.
type logFormat interface {
	// line encodes a line of the task in m. The text has its line end, unless it is a piece of a very long line.
	line(out *bytes.Buffer, m *swarmv1.LogMessage, text []byte)
	// fail encodes the reason why lines are missing. Nothing follows it.
	fail(out *bytes.Buffer, err error)
}

// logWriter joins the pieces of lines, and writes each line to a client.
type logWriter struct {
	w      http.ResponseWriter
	format logFormat

	open map[taskStream]*partialLine
	held int // total bytes in open
	out  bytes.Buffer
}

// taskStream identifies one output stream of one task.
type taskStream struct {
	task   string
	stream swarmv1.LogStream
	notice bool // notices are no part of the task's lines
}

// partialLine is an incomplete line.
type partialLine struct {
	first *swarmv1.LogMessage // the message that started the line, without its data
	text  []byte
}

// add adds the data of a log message: a line, a piece of one, or several lines.
func (l *logWriter) add(m *swarmv1.LogMessage) {
	from := taskStream{m.GetContext().GetTaskId(), m.GetStream(), m.GetNotice()}
	for line := range bytes.Lines(m.GetData()) {
		begun := l.open[from]
		whole := line[len(line)-1] == '\n'
		switch {
		case !whole && l.held+len(line) <= maxPartialLines:
			l.bufferPartial(from, m, line)
		case begun != nil:
			l.format.line(&l.out, begun.first, append(begun.text, line...))
			l.forget(from)
		default:
			l.format.line(&l.out, m, line)
		}
	}
}

func (l *logWriter) bufferPartial(from taskStream, m *swarmv1.LogMessage, piece []byte) {
	if l.open == nil {
		l.open = map[taskStream]*partialLine{}
	}
	if l.open[from] == nil {
		about := &swarmv1.LogMessage{Context: m.GetContext(), Timestamp: m.GetTimestamp(), Stream: m.GetStream(), Attrs: m.GetAttrs()}
		l.open[from] = &partialLine{first: about}
	}
	l.open[from].text = append(l.open[from].text, piece...)
	l.held += len(piece)
}

func (l *logWriter) forget(from taskStream) {
	l.held -= len(l.open[from].text)
	delete(l.open, from)
}

// end writes all incomplete lines, with a newline.
func (l *logWriter) end() {
	byTime := func(a, b *partialLine) int {
		return a.first.GetTimestamp().AsTime().Compare(b.first.GetTimestamp().AsTime())
	}
	for _, line := range slices.SortedFunc(maps.Values(l.open), byTime) {
		l.format.line(&l.out, line.first, append(line.text, '\n'))
	}
	l.open, l.held = nil, 0
}

// flush sends the buffered lines to the client.
func (l *logWriter) flush() error {
	if _, err := l.out.WriteTo(l.w); err != nil {
		return err
	}
	return http.NewResponseController(l.w).Flush()
}

// dockerFormat has each line in its own frame, with timestamp and details before the text.
type dockerFormat struct{ tty, timestamps, details bool }

func (f dockerFormat) line(out *bytes.Buffer, m *swarmv1.LogMessage, text []byte) {
	var about strings.Builder
	if f.timestamps {
		about.WriteString(convert.Time(m.GetTimestamp()).UTC().Format(timestampFormat) + " ")
	}
	if f.details {
		about.WriteString(detailsOf(m) + " ")
	}
	stream := byte(frameStdout)
	if m.GetStream() == swarmv1.LogStream_LOG_STREAM_STDERR {
		stream = frameStderr
	}
	f.frame(out, stream, about.String(), text)
}

func (f dockerFormat) fail(out *bytes.Buffer, err error) {
	f.frame(out, frameError, "Error grabbing logs: ", []byte(err.Error()+"\n"))
}

func (f dockerFormat) frame(out *bytes.Buffer, stream byte, about string, text []byte) {
	if !f.tty {
		header := [8]byte{0: stream}
		binary.BigEndian.PutUint32(header[4:], uint32(len(about)+len(text)))
		out.Write(header[:])
	}
	out.WriteString(about)
	out.Write(text)
}

// detailsOf returns a message's attributes as key=value pairs. Clients read from them
// which task wrote a line, so a task's own attributes cannot override these keys.
func detailsOf(m *swarmv1.LogMessage) string {
	all := map[string]string{}
	for _, a := range m.GetAttrs() {
		all[a.GetKey()] = a.GetValue()
	}
	all["com.docker.swarm.node.id"] = m.GetContext().GetNodeId()
	all["com.docker.swarm.service.id"] = m.GetContext().GetServiceId()
	all["com.docker.swarm.task.id"] = m.GetContext().GetTaskId()
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		pairs = append(pairs, url.QueryEscape(key)+"="+url.QueryEscape(all[key]))
	}
	return strings.Join(pairs, ",")
}
