package volumetext

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestProgress_redrawsABarOnATerminal(t *testing.T) {
	var out strings.Builder
	p := &Progress{out: &out, terminal: true}
	p.Show(&volumestatus.Move{Phase: localvolume.Copying, Copied: 10, Size: 100})
	p.Show(&volumestatus.Move{Phase: localvolume.Installing})
	want := "\rCopying [===                           ]  10%  10B of 100B\x1b[K\r\x1b[KInstalling the copy\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestPrintList_hasARowForEachCopy(t *testing.T) {
	now := time.Now()
	type copies = []*volumestatus.Copy
	n1, n2 := volumestatus.Node{Hostname: "n1"}, volumestatus.Node{Hostname: "n2", Down: true}
	list := []volumestatus.Volume{
		{
			Name: "db", State: localvolume.Placed, Services: []string{"shop"}, Current: &volumestatus.Copy{Node: n2},
			Copies:   copies{{Node: n1, Origin: localvolume.Moved, Since: now.Add(-2 * time.Hour), Size: new(int64(2048))}},
			Ways:     volumestatus.Ways{{Text: "bring it back"}, {Text: "start empty", Command: "skep volume give-up db"}},
			LastMove: &volumestatus.MoveResult{To: n1, At: now.Add(-5 * time.Minute), Error: "disk full"},
		},
		{Name: "logs", State: volumestatus.Untracked, Unrecorded: copies{{Node: n1, Containers: []string{"a\nb"}}}},
		{Name: "wiki", State: localvolume.Ambiguous, Copies: copies{{Node: n1, Origin: localvolume.Found}}},
		{Name: "www", State: localvolume.Ambiguous},
	}
	want := `NAME   NODE        STATE                  SIZE   USED BY
db     n2 (down)   current                ?      shop
db     n1          older (moved 2h ago)   2KiB   -
logs   n1          untracked              ?      a b
wiki   -           ambiguous              -      -
wiki   n1          may be current         ?      -
www    -           ambiguous              -      -

db: the data is on n2, which is down. You can bring it back; or start empty: skep volume give-up db
db: the move to n1 was undone 5m ago: disk full
wiki, www: the data is on several nodes. You can see the ways out with docker service ps --no-trunc SERVICE
`
	var out strings.Builder
	if err := PrintList(&out, list, now); err != nil || out.String() != want {
		t.Errorf("got %v\n%swant\n%s", err, &out, want)
	}
}

func TestVolumeNotes_sayWhyTasksWait(t *testing.T) {
	home := &volumestatus.Copy{Node: volumestatus.Node{Hostname: "n2"}}
	removed := &volumestatus.Copy{Node: volumestatus.Node{Hostname: "n2", Removed: true}}
	for want, v := range map[string]volumestatus.Volume{
		"n2, which was removed":               {Current: removed},
		"current data: skep volume use db n2": {Current: home, Unverified: true},
		"the container old writes":            {Current: home, Writer: "old", Services: []string{"shop"}},
	} {
		v.Name, v.State = "db", localvolume.Placed
		if notes := volumeNotes(v, time.Now()); len(notes) != 1 || !strings.Contains(notes[0], want) {
			t.Errorf("got %q, want %q", notes, want)
		}
	}
}

func TestStandbyState_showsFailoverAuto(t *testing.T) {
	for _, isAuto := range []bool{true, false} {
		got := standbyState(&volumestatus.Standby{Time: time.Now(), FailsOver: isAuto}, time.Now())
		if strings.Contains(got, "failover auto") != isAuto {
			t.Errorf("%t: got %q", isAuto, got)
		}
	}
}

func TestForecastLines_haveEachAnswerOfAStackOnce(t *testing.T) {
	answer := &forecast.Stack{Name: "shop", AsksForFailover: true, Losses: []forecast.Loss{
		{Hostname: "n1", Outcome: forecast.Returns, Outage: time.Minute, UsualLoss: time.Second, MaxLoss: time.Hour},
		{Hostname: "n2", Outcome: forecast.StaysDown, Obstacle: &forecast.Obstacle{Reason: "it is pinned", Remedy: "unpin it"}},
	}}
	v := volumestatus.Volume{State: localvolume.Placed, Current: &volumestatus.Copy{}, Forecast: answer}
	want := []string{
		"The stack shop is back within 1m if n1 dies, without its last writes: usually up to 1s, at most 1h.",
		"The stack shop stays down if n2 dies: it is pinned; unpin it.",
	}
	if got := forecastLines([]volumestatus.Volume{v, v}); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestPrintList_namesTheLostWritesAlsoUnderAnotherName(t *testing.T) {
	lost := &volumestatus.Copy{Place: "db.older", Origin: localvolume.Abandoned, HasLostWrites: true}
	v := volumestatus.Volume{Name: "db", State: localvolume.Placed, Copies: []*volumestatus.Copy{lost}, Renamed: []*volumestatus.Copy{lost}}
	var out strings.Builder
	if err := PrintList(&out, []volumestatus.Volume{v}, time.Now()); err != nil {
		t.Fatal(err)
	}
	if strings.Count(out.String(), volumestatus.LostWrites) != 2 {
		t.Errorf("the list is:\n%s", &out)
	}
}
