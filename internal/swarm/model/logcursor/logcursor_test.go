package logcursor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/logcursor"
	"github.com/skep/skep/internal/testing/longtest"
)

type log = []*swarmv1.LogMessage

func out(millisecond int64, text string) *swarmv1.LogMessage {
	at := timestamppb.New(time.UnixMilli(1e9 + millisecond))
	return &swarmv1.LogMessage{Timestamp: at, Stream: swarmv1.LogStream_LOG_STREAM_STDOUT, Data: []byte(text)}
}

func stderr(m *swarmv1.LogMessage) *swarmv1.LogMessage {
	m.Stream = swarmv1.LogStream_LOG_STREAM_STDERR
	return m
}

// resume reads messages as an engine returns them for the position, and returns the new text.
func resume(p *logcursor.Position, messages log) string {
	c := logcursor.Cursor{Position: logcursor.Decode(p.Encode())}
	c.Rewind()
	first := slices.IndexFunc(messages, func(m *swarmv1.LogMessage) bool { return !m.GetTimestamp().AsTime().Before(p.Since(time.Time{})) })
	var text strings.Builder
	for _, m := range messages[max(first, 0):] {
		m = proto.CloneOf(m)
		isNew, gap := c.Advance(m)
		if gap {
			text.WriteString("(gap)")
		}
		if isNew {
			text.Write(m.GetData())
		}
	}
	*p = c.Position
	return text.String()
}

func TestCursor_returnsEachByteOnceWhereverReadsEnd(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		var (
			messages  log
			position  logcursor.Position
			got, want string
			now       int64
			times     [2]int64
			open      [2]bool
		)
		for i := range 30 {
			stream := rapid.IntRange(0, 1).Draw(t, "stream")
			now += rapid.SampledFrom([]int64{0, 1, 5000}).Draw(t, "pause")
			if !open[stream] {
				times[stream] = max(times[stream], now-rapid.Int64Range(0, 3).Draw(t, "delay"))
			}
			end := rapid.SampledFrom([]string{"\n", " "}).Draw(t, "end")
			open[stream] = end != "\n"
			m := out(times[stream], fmt.Sprint(i, end))
			if stream == 1 {
				m = stderr(m)
			}
			messages, want = append(messages, m), want+string(m.GetData())
			if rapid.Bool().Draw(t, "read") {
				got += resume(&position, messages)
			}
		}
		if got += resume(&position, messages); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestCursor_resumesALogThatLooksDifferent(t *testing.T) {
	for name, c := range map[string]struct {
		first, second log
		want          string
	}{
		"joined parts":       {log{out(1, "a")}, log{out(1, "ab\n")}, "b\n"},
		"tail within a line": {log{out(1, "b\n")}, log{out(1, "a"), out(1, "b\n"), out(2, "c\n")}, "c\n"},
		"tail of one stream": {log{out(5, "b\n")}, log{stderr(out(6, "a\n")), out(5, "b\n"), stderr(out(6, "c\n"))}, "c\n"},
		"a clock set back":   {log{out(9000, "a\n")}, log{out(9000, "a\n"), out(1, "b\n")}, "b\n"},
		"rotated":            {log{out(1, "a\n")}, log{out(3, "c\n"), out(4, "d\n")}, "(gap)c\nd\n"},
	} {
		var position logcursor.Position
		resume(&position, c.first)
		if got := resume(&position, c.second); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
