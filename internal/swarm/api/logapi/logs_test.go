package logapi_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

type logReader = grpc.ServerStreamingServer[swarmv1.SubscribeLogsMessage]

// wrote returns a log message of task t.
func wrote(t, text string, attributes ...*swarmv1.LogAttr) *swarmv1.LogMessage {
	return &swarmv1.LogMessage{
		Context:   &swarmv1.LogContext{NodeId: "n", ServiceId: "s", TaskId: t},
		Timestamp: timestamppb.New(time.Unix(1, 5)), Stream: swarmv1.LogStream_LOG_STREAM_STDOUT, Data: []byte(text), Attrs: attributes,
	}
}

func (d *harness) writes(messages ...*swarmv1.LogMessage) {
	d.node.SetOutput(func(_ *swarmv1.SubscribeLogsRequest, reader logReader) error {
		return reader.Send(&swarmv1.SubscribeLogsMessage{Messages: messages})
	})
}

// frames parses a multiplexed response into the stream number and text of each frame.
func frames(t *testing.T, answer string) []string {
	t.Helper()
	var out []string
	for r := bufio.NewReader(strings.NewReader(answer)); ; {
		var header [8]byte
		if _, err := io.ReadFull(r, header[:]); err == io.EOF {
			return out
		} else if err != nil {
			t.Fatalf("%v in %q", err, answer)
		}
		text := make([]byte, binary.BigEndian.Uint32(header[4:]))
		if _, err := io.ReadFull(r, text); err != nil {
			t.Fatalf("%v in %q", err, answer)
		}
		out = append(out, fmt.Sprintf("%d %s", header[0], text))
	}
}

func (d *harness) wantFrames(path string, want ...string) {
	d.t.Helper()
	status, answer := d.Call("GET", path, nil)
	if status != 200 {
		d.t.Fatalf("%s: %d %s", path, status, answer)
	}
	if got := frames(d.t, answer); strings.Join(got, "|") != strings.Join(want, "|") {
		d.t.Errorf("%s\n got %q\nwant %q", path, got, want)
	}
}

func TestLogs_writeOneFramePerLine(t *testing.T) {
	d := openWithSwarm(t)
	d.create(web)
	complaint := wrote("t1", "oops\n")
	complaint.Stream = swarmv1.LogStream_LOG_STREAM_STDERR
	d.writes(wrote("t1", "a long "), wrote("t2", "one\ntwo\n"), complaint, wrote("t1", "line\n"), wrote("t2", "the end"))
	d.wantFrames("/services/web/logs?stdout=1&stderr=1", "1 one\n", "1 two\n", "2 oops\n", "1 a long line\n", "1 the end\n")
}

func TestLogs_showTaskInDetails(t *testing.T) {
	d := openWithSwarm(t)
	d.create(web)
	d.writes(wrote("t1", "hi\n", &swarmv1.LogAttr{Key: "tag", Value: "a b"}, &swarmv1.LogAttr{Key: "com.docker.swarm.task.id", Value: "forged"}))
	const about = "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t1,tag=a+b "
	d.wantFrames("/services/web/logs?stdout=1&details=1", "1 "+about+"hi\n")
	d.wantFrames("/services/web/logs?stdout=1&details=1&timestamps=1", "1 1970-01-01T00:00:01.000000005Z "+about+"hi\n")
}

func TestLogs_ofTTYHaveNoFrames(t *testing.T) {
	d := openWithSwarm(t)
	d.create(strings.Replace(web, `"Image"`, `"TTY":true,"Image"`, 1))
	d.writes(wrote("t1", "prompt"), wrote("t1", "> hi\r\n"))
	d.Want("GET", "/services/web/logs?stdout=1", nil, 200, "prompt> hi")
}

func TestLogs_forwardOptions(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	d.addTask("t1", id, nil)
	var got *swarmv1.SubscribeLogsRequest
	d.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, _ logReader) error {
		got = r
		return nil
	})
	d.wantFrames("/services/web/logs?stdout=1&tail=all&since=0")
	if s := got.GetSelector(); len(s.GetServiceIds()) != 1 || s.GetServiceIds()[0] != id || len(s.GetTaskIds()) != 0 || got.GetOptions().GetTail() != 0 || got.GetOptions().GetSince() != nil || got.GetOptions().GetFollow() {
		t.Errorf("got %v", got)
	}
	d.wantFrames("/tasks/t1/logs?stderr=1&tail=0&since=5.000000007")
	o := got.GetOptions()
	if got.GetSelector().GetTaskIds()[0] != "t1" || o.GetTail() != -1 || o.GetSince().AsTime().UnixNano() != 5_000_000_007 || len(o.GetStreams()) != 1 || o.GetStreams()[0] != swarmv1.LogStream_LOG_STREAM_STDERR {
		t.Errorf("got %v", got)
	}
	d.wantFrames("/tasks/t1/logs?stderr=1&tail=20")
	if got.GetOptions().GetTail() != -21 {
		t.Errorf("got %v", got)
	}
	d.Want("GET", "/services/web/logs", nil, 400, message("must specify at least one of 'stdout' or 'stderr'"))
	d.Want("GET", "/services/web/logs?stdout=1&tail=x", nil, 400, message(`tail value must be a positive integer or "all"`))
	d.Want("GET", "/services/web/logs?stdout=1&tail=-1", nil, 400, message("negative tail values not supported"))
	d.Want("GET", "/services/nope/logs?stdout=1", nil, 404, message("service nope not found"))
	d.Want("GET", "/tasks/nope/logs?stdout=1", nil, 404, message("task nope not found"))
}

func TestLogs_endWithError(t *testing.T) {
	d := openWithSwarm(t)
	d.create(web)
	d.node.SetOutput(func(_ *swarmv1.SubscribeLogsRequest, reader logReader) error {
		if err := reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{wrote("t1", "hi\n")}}); err != nil {
			return err
		}
		return status.Error(codes.Unknown, "warning: incomplete log stream. some logs could not be retrieved for the following reasons: node n2 is not available")
	})
	d.wantFrames("/services/web/logs?stdout=1", "1 hi\n",
		"3 Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. some logs could not be retrieved for the following reasons: node n2 is not available\n")
}

func TestLogs_followUntilClientDisconnects(t *testing.T) {
	d := openWithSwarm(t)
	d.create(web)
	ended := make(chan struct{})
	d.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, reader logReader) error {
		defer close(ended)
		if !r.GetOptions().GetFollow() {
			t.Error("the log request lacks the option Follow")
		}
		if err := reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{wrote("t1", "hi\n")}}); err != nil {
			return err
		}
		<-reader.Context().Done()
		return reader.Context().Err()
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answer := d.Do(ctx, "GET", "/services/web/logs?stdout=1&follow=1", nil)
	defer answer.Body.Close()
	first := make([]byte, 11)
	if _, err := io.ReadFull(answer.Body, first); err != nil || string(first[8:]) != "hi\n" {
		t.Errorf("got %q, %v", first, err)
	}
	cancel()
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("the subscription has outlived its client")
	}
}

func TestLogs_continueWithALeaderThatKnowsPositions(t *testing.T) {
	d := openWithSwarm(t)
	d.create(web)
	changeLeader := func(before, after *swarmv1.LogCheckpoint) {
		d.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, reader logReader) error {
			if r.GetResume() == nil {
				_ = reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{wrote("t1", "a")}, Checkpoint: before})
				return status.Error(codes.Unavailable, "lost")
			}
			if got := r.GetResume().GetTasks(); len(got) != 1 || got["t1"] == nil {
				t.Errorf("got the positions %v, want that of t1", got)
			}
			notice := wrote("t1", "skep: notice\n")
			notice.Notice = true
			return reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{notice, wrote("t1", "b\n")}, Checkpoint: after})
		})
	}
	const path, failed = "/services/web/logs?stdout=1", "3 Error grabbing logs: "
	positions := &swarmv1.LogCheckpoint{Tasks: map[string]*swarmv1.LogPosition{"t1": {}, "t2": {State: swarmv1.LogPosition_FORGOTTEN}}}
	changeLeader(positions, &swarmv1.LogCheckpoint{})
	d.wantFrames(path, "1 skep: notice\n", "1 ab\n")
	changeLeader(nil, positions)
	d.wantFrames(path, "1 a\n", failed+"rpc error: code = Unavailable desc = lost\n")
}
