package audit

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	order := Entry{Time: time.Unix(1, 0).UTC(), User: "alice", Method: "POST", Path: "/containers/c/kill", Node: "n1", Status: 204}
	for range 2 { // a restart appends
		l, err := Open(path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		l.Write(order)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil || strings.Count(string(text), "\n") != 2 {
		t.Fatalf("%q, %v", text, err)
	}
	first, _, _ := strings.Cut(string(text), "\n")
	var got Entry
	if err := json.Unmarshal([]byte(first), &got); err != nil || got != order {
		t.Errorf("%s, %v", first, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is readable by others: %v, %v", info.Mode(), err)
	}
}

func TestLog_isRotated(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l, err := Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, user := range []string{"first", "second", "third"} {
		l.Write(Entry{User: user, Status: 200})
		l.main.size = maxSize
	}
	now, _ := os.ReadFile(path)
	before, _ := os.ReadFile(path + ".1")
	if !strings.Contains(string(now), "third") || !strings.Contains(string(before), "second") || strings.Contains(string(before)+string(now), "first") {
		t.Errorf("the files hold %q and %q", before, now)
	}
}

func TestLog_nilDiscards(t *testing.T) {
	var l *Log
	l.Write(Entry{})
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

func TestLog_keepsChangesDuringAFlood(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	floods := []Entry{
		{Status: 403, Outcome: Denied}, {Status: 404, Outcome: Failed}, {Outcome: Started},
		{Status: 200, Effect: Read}, {Status: 200, Effect: Credentials},
	}
	for _, flood := range floods {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.log")
			l, err := Open(path, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			flood.User, flood.Path, flood.Name, flood.Target = long, long, long, long
			for range 2 * budgetBurst / (4 * maxText) {
				l.Write(flood)
			}
			if l.main.size > budgetBurst || l.overflow == nil || l.overflow.size < budgetBurst {
				t.Fatalf("status %d: the flood has %d bytes in the log, and the overflow is %v",
					flood.Status, l.main.size, l.overflow)
			}
			written := func(e Entry) bool {
				before := l.main.size
				l.Write(e)
				return l.main.size > before
			}
			for _, other := range append(floods, Entry{Status: 201, Outcome: OK}) {
				other.Path, other.User, other.Name, other.Target, other.ID = long, long, long, long, long
				if got, want := written(other), other.class() != flood.class(); got != want {
					t.Errorf("after a flood of status %d, status %d is in the log: %v", flood.Status, other.Status, got)
				}
			}
			time.Sleep(time.Hour)
			if !written(flood) {
				t.Error("the budget has not grown again")
			}
		})
	}
}

func TestEntry_keepsBothEndsOfLongTexts(t *testing.T) {
	e := Entry{Path: "/containers/" + strings.Repeat("ä", 1<<20) + "/kill"}.shortened()
	hasEnds := strings.HasPrefix(e.Path, "/containers/") && strings.HasSuffix(e.Path, "/kill")
	if len(e.Path) > maxText+len("…") || !hasEnds {
		t.Errorf("the path is %s", e.Path)
	}
}
