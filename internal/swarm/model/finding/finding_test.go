package finding

import (
	"log/slog"
	"reflect"
	"strings"
	"testing"
)

func TestSet_keepsTheLatestFindingsOfEachSource(t *testing.T) {
	disk, clock, path := Finding{Check: Disk}, Finding{Check: Clock}, Finding{Check: Path}
	var s Set
	s.Replace("b", disk)
	s.Replace("a", path)
	s.Replace("c", path)
	s.Replace("a", clock)
	s.Replace("c")
	if got, want := s.List(), []Finding{clock, disk}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSet_logsEachProblemWhenItBegins(t *testing.T) {
	var log strings.Builder
	s := Set{Log: slog.New(slog.NewTextHandler(&log, nil))}
	for _, step := range []struct {
		causes []string
		lines  int // in the log afterwards
	}{
		{[]string{"A cannot start: timeout."}, 1},
		{[]string{"A cannot start: refused."}, 1},
		{[]string{"A cannot start: refused.", "B cannot start: refused."}, 2},
		{nil, 2},
		{[]string{"A cannot start: refused."}, 3},
	} {
		var found []Finding
		for _, cause := range step.causes {
			found = append(found, Finding{Check: Container, Cause: cause})
		}
		s.Replace("containers", found...)
		if got := strings.Count(log.String(), "\n"); got != step.lines {
			t.Fatalf("after %q the log has %d lines, want %d:\n%s", step.causes, got, step.lines, &log)
		}
	}
}

func TestRemedyLines_putsEachAlternativeOnALine(t *testing.T) {
	f := Finding{Remedy: "Start n1.example.org. You can wait; or go back: skep snapshot restore shop; or start empty."}
	const want = "Start n1.example.org.|You can wait|Or go back: skep snapshot restore shop|Or start empty."
	if got := strings.Join(f.RemedyLines(), "|"); got != want {
		t.Errorf("got %q", got)
	}
}
