// Package logcursor resumes the log of one task without losing or repeating a line.
//
// Engines have no offsets: a log can only be read from a time on. Lines may have the same time, the parts of a long
// line always do, and times increase only within standard output and within standard error. So a reader resumes a
// little early, and a [Cursor] drops what it has seen.
package logcursor

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// overlap is how far the times of a task's two streams may be out of order, in nanoseconds.
const overlap = int64(time.Second)

// Position is how far a log was read: its standard output, then its standard error. The zero value is the beginning.
type Position [2]offset

// offset is how far one stream was read.
type offset struct {
	time  int64 // of the last message, in Unix nanoseconds
	lines int64 // complete lines with that time
	bytes int64 // of an incomplete line after them
}

func (o offset) isZero() bool { return o.lines <= 0 && o.bytes <= 0 }

// IsZero reports whether nothing was read.
func (p Position) IsZero() bool { return p[0].isZero() && p[1].isZero() }

func (p Position) newest() int64 { return max(p[0].time, p[1].time) }

// Since returns the time from which the log must be read to resume at p. It is not before earliest.
func (p Position) Since(earliest time.Time) time.Time {
	since := p.newest() - overlap
	for _, o := range p {
		if o.bytes > 0 {
			since = min(since, o.time)
		}
	}
	if at := time.Unix(0, since); at.After(earliest) {
		return at
	}
	return earliest
}

// LineBreaks returns the messages that would complete the incomplete lines at p.
func (p Position) LineBreaks() (breaks []*swarmv1.LogMessage) {
	for i, stream := range []swarmv1.LogStream{swarmv1.LogStream_LOG_STREAM_STDOUT, swarmv1.LogStream_LOG_STREAM_STDERR} {
		if p[i].bytes > 0 {
			breaks = append(breaks, &swarmv1.LogMessage{Timestamp: timestamppb.New(time.Unix(0, p[i].time)), Stream: stream, Data: []byte("\n")})
		}
	}
	return breaks
}

// Encode returns p in the format of the protocol.
func (p Position) Encode() (offsets []*swarmv1.LogOffset) {
	for _, o := range p {
		offsets = append(offsets, &swarmv1.LogOffset{UnixNanoseconds: o.time, Lines: o.lines, Bytes: o.bytes})
	}
	return offsets
}

// Decode is the inverse of [Position.Encode].
func Decode(offsets []*swarmv1.LogOffset) (p Position) {
	for i, o := range offsets[:min(len(offsets), len(p))] {
		p[i] = offset{time: o.GetUnixNanoseconds(), lines: o.GetLines(), bytes: o.GetBytes()}
	}
	return p
}

// Cursor tracks the position in a log. The zero value is at the beginning.
type Cursor struct {
	Position
	repeated Position // the part of Position that the present read has not reached yet
	rewound  bool     // it is not known yet whether the log still contains Position
}

// Rewind must be called before the log is read again, from [Position.Since] or earlier.
func (c *Cursor) Rewind() { c.repeated, c.rewound = c.Position, !c.IsZero() }

// Advance removes the data that was read before from m, a line or a part of one, and moves past the rest. It reports
// whether data is left, and whether the log now begins after the position, so that lines may be missing before m.
func (c *Cursor) Advance(m *swarmv1.LogMessage) (isNew, gap bool) {
	at, stream := m.GetTimestamp().AsTime().UnixNano(), 0
	if m.GetStream() == swarmv1.LogStream_LOG_STREAM_STDERR {
		stream = 1
	}
	if c.rewound && at > c.newest() {
		// The other stream may precede the last line with a slightly later time.
		gap = at > c.newest()+overlap || !c.Position[stream].isZero()
	}
	if gap || at <= c.newest() {
		c.rewound = false
	}
	m.Data = c.unread(stream, at, m.GetData())
	if len(m.GetData()) == 0 {
		return false, gap
	}
	o := &c.Position[stream]
	if o.time != at {
		*o = offset{time: at}
	}
	o.bytes += int64(len(m.GetData()))
	if endsLine(m.GetData()) {
		o.lines, o.bytes = o.lines+1, 0
	}
	return true, gap
}

// unread returns the part of data that is after the position. Once a stream has reached that, times no longer
// matter: a clock that is set back hides no lines.
func (c *Cursor) unread(stream int, at int64, data []byte) []byte {
	own, other := &c.repeated[stream], c.repeated[1-stream]
	switch {
	case c.Position[stream].isZero() && !other.isZero() && at <= other.time+overlap:
		return nil // it precedes the last lines, with which the first read began
	case own.isZero() || at > own.time:
		*own = offset{}
		return data
	case at < own.time:
		return nil
	case own.lines > 0:
		if endsLine(data) {
			own.lines--
		}
		return nil
	}
	n := min(own.bytes, int64(len(data)))
	own.bytes -= n
	return data[n:]
}

// endsLine reports whether data ends with a line break.
func endsLine(data []byte) bool { return bytes.HasSuffix(data, []byte("\n")) }
