package networkclient

import (
	"bytes"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// firstResponse returns the first message of a stream.
func firstResponse(epoch string, updates ...*skepv1.NetworkUpdate) *skepv1.FollowResponse {
	return &skepv1.FollowResponse{Epoch: epoch, Networks: updates}
}

func TestClient_acknowledgesVersionsAndResumesFromThem(t *testing.T) {
	m := newManager(t)
	f := follow(t, Config{Connect: m.connect})
	c := <-m.calls
	if c.first.GetEpoch() != "" || len(c.first.GetVersions()) != 0 {
		t.Errorf("the first request of a new node is %v, want no epoch and no versions", c.first)
	}
	if got := c.send(firstResponse("one", update(5, true, "a", "b"))); got["red"] != 5 {
		t.Errorf("got the acknowledgment %v, want version 5 of the network red", got)
	}
	select {
	case got := <-f.applied:
		if got["red"] != 2 {
			t.Errorf("got the applied networks %v, want 2 members in red", got)
		}
	default:
		t.Error("the client acknowledged a version before applying it")
	}
	c.send(messageWith(update(6, false, "c")))
	c.result <- status.Error(codes.Unavailable, "this manager stops")
	if c = <-m.calls; c.first.GetEpoch() != "one" || c.first.GetVersions()["red"] != 6 {
		t.Errorf("the first request after reconnecting is %v, want version 6", c.first)
	}
	if got := c.send(firstResponse("one")); got["red"] != 6 {
		t.Errorf("got the acknowledgment %v for a response without changes, want version 6", got)
	}
}

func TestClient_appliesQueuedMessagesTogether(t *testing.T) {
	var applied []int
	c := New(Config{Apply: func(s State, changed []string) { applied = append(applied, len(changed), len(s["red"].Members)) }})
	words := make(chan *skepv1.FollowResponse, backlog)
	words <- messageWith(update(6, false, "c"))
	words <- messageWith(update(7, false, "d"))
	c.process(firstResponse("one", update(5, true, "a", "b")), words)
	if !slices.Equal(applied, []int{1, 4}) || c.state["red"].Version != 7 {
		t.Errorf("got the applied changes %v and version %d, want [1 4] and 7", applied, c.state["red"].Version)
	}
}

func TestClient_replacesTheStateWithAnotherManagers(t *testing.T) {
	m := newManager(t)
	f := follow(t, Config{Connect: m.connect})
	c := <-m.calls
	blue := update(7, true, "x")
	blue.Id = "blue"
	c.send(firstResponse("one", update(50, true, "a", "b"), blue))
	c.result <- nil
	c = <-m.calls
	answer := firstResponse("two", update(0, true, "a"))
	answer.Left = []string{"blue"}
	if got := c.send(answer); got["red"] != 0 {
		t.Errorf("got the acknowledgment %v for an incomplete state, want no version", got)
	}
	c.result <- nil // before the last part
	if c = <-m.calls; c.first.GetEpoch() != "two" || !maps.Equal(c.first.GetVersions(), map[string]uint64{"red": 0}) {
		t.Errorf("the first request after reconnecting is %v, want the epoch two and version 0", c.first)
	}
	if got := c.send(firstResponse("two", update(3, true, "c"))); got["red"] != 3 {
		t.Errorf("got the acknowledgment %v, want version 3", got)
	}
	for _, want := range []map[string]int{{"red": 2, "blue": 1}, {"blue": -1}, {"red": 1}} {
		if got := <-f.applied; !maps.Equal(got, want) {
			t.Errorf("got the applied networks %v, want %v", got, want)
		}
	}
}

func TestClient_restoresItsStateAfterARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "members")
	m := newManager(t)
	f := follow(t, Config{Connect: m.connect, Path: path})
	c := <-m.calls
	first := update(5, true, "a", "b")
	first.Settings = &skepv1.NetworkSettings{Name: "red"}
	c.send(firstResponse("one", first))
	c.send(messageWith(update(6, false, "c"))) // the file is not written again at once
	f.stop()

	f = follow(t, Config{Connect: unreachable, Path: path})
	if got := <-f.applied; got["red"] != 3 {
		t.Errorf("got the networks %v without a manager, want 3 members in red", got)
	}
	f.stop()
	if got := f.state["red"].Settings.GetName(); got != "red" {
		t.Errorf("the restored network has the name %q, want red", got)
	}

	follow(t, Config{Connect: m.connect, Path: path})
	if c = <-m.calls; c.first.GetEpoch() != "one" || c.first.GetVersions()["red"] != 6 {
		t.Errorf("the first request after two restarts is %v, want version 6", c.first)
	}
}

func TestClient_neverMixesVersionsOfTwoManagers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "members")
	m := newManager(t)
	f := follow(t, Config{Connect: m.connect, Path: path})
	c := <-m.calls
	c.send(firstResponse("one", update(50, true, "a")))
	c.result <- nil
	(<-m.calls).send(firstResponse("two", update(0, true, "b")))
	f.stop()
	follow(t, Config{Connect: m.connect, Path: path})
	if c = <-m.calls; c.first.GetEpoch() != "" {
		t.Errorf("the client sent an epoch with mixed versions of two managers: %v", c.first)
	}
}

func TestClient_requestsASnapshotWhenItsFileIsDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "members")
	must(t, os.WriteFile(path, []byte("\x0a\x03one\x12\xff"), 0o600))
	m := newManager(t)
	var log bytes.Buffer
	f := follow(t, Config{Connect: m.connect, Path: path, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	c := <-m.calls
	if c.first.GetEpoch() != "" || len(c.first.GetVersions()) != 0 {
		t.Errorf("the first request is %v, want no epoch and no versions", c.first)
	}
	f.stop()
	if !strings.Contains(log.String(), "level=WARN") {
		t.Errorf("the damaged file was not logged as a warning: %s", &log)
	}
}
