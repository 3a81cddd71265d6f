package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/volumestatus"
)

// scriptedManager returns its responses in order, and repeats the last one. Each is a status and a body, or
// empty for a failed connection.
type scriptedManager []string

func (s *scriptedManager) RoundTrip(*http.Request) (*http.Response, error) {
	code, body, _ := strings.Cut((*s)[0], " ")
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	status, err := strconv.Atoi(code)
	if err != nil {
		return nil, errors.New("connection refused")
	}
	return &http.Response{StatusCode: status, Status: code, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestVolumeMove_followsTheMoveToItsEnd(t *testing.T) {
	const started = `200 {"ID":"m","Volumes":["db","wal"]}`
	moving := func(phase string, copied int) string {
		return fmt.Sprintf(`200 {"Move":{"ID":"m","Phase":%q,"Copied":%d,"Size":100}}`, phase, copied)
	}
	ended := func(id, host, why string) string {
		return fmt.Sprintf(`200 {"LastMove":{"ID":%q,"From":{"ID":"id1","Hostname":%q},"Error":%q}}`, id, host, why)
	}
	for name, c := range map[string]struct {
		script   scriptedManager
		detach   bool
		out, err string // parts of them
	}{
		"through an election": {
			script: []string{
				started, moving("stopping", 0), moving("copying", 50), moving("copying", 51),
				`503 {"message":"no leader"}`, "", moving("copying", 0), moving("copying", 120), ended("m", "n1", ""),
			},
			out: `Moving db, together with wal, to n2.
Stopping the tasks
Copying  50%  50B of 100B
Waiting for the managers: no leader
Copying   0%  0B of 100B
Copying 100%  120B of 120B
Moved db, wal to n2.
The older copy stays on n1. To remove it: docker volume rm n1/db n1/wal
`},
		"from an odd hostname": {script: []string{started, ended("m", "a;b", "")}, out: "rm id1/db id1/wal\n"},
		"undone":               {script: []string{started, ended("m", "n1", "disk full")}, err: "stays on n1: disk full"},
		"overtaken":            {script: []string{started, ended("other", "n1", "")}, err: "no longer known"},
		"there already":        {script: []string{`200 {"ID":""}`, ""}, out: "db is on n2 already"},
		"detached":             {script: []string{started, ""}, detach: true, out: "--cancel db"},
		"interrupted":          {script: []string{started, moving("copying", 1)}, out: "--cancel db", err: "status 130"},
		"manager gone":         {script: []string{started, ""}, err: "cannot follow"},
		"denied":               {script: []string{started, `403 {"message":"no"}`, ended("m", "n1", "")}, err: "): no"},
		"older manager":        {script: []string{`404 {"message":"page not found"}`}, err: "skep 0.2.0 or later"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithTimeout(t.Context(), time.Hour)
				defer interrupt()
				var out strings.Builder
				client := &extensionClient{&dockerhost.Endpoint{}, &http.Client{Transport: &c.script}}
				move := volumeMove{manager: volumeClient{client}, name: "db", node: "n2", detach: c.detach, out: &out}
				err := move.run(ctx)
				if (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("got the error %v, want %q", err, c.err)
				}
				if !strings.Contains(out.String(), c.out) {
					t.Errorf("got\n%swant\n%s", &out, c.out)
				}
			})
		})
	}
}

func TestMoveProgress_redrawsABarOnATerminal(t *testing.T) {
	var out strings.Builder
	p := &moveProgress{out: &out, terminal: true}
	p.show(&volumestatus.Move{Phase: localvolume.Copying, Copied: 10, Size: 100})
	p.show(&volumestatus.Move{Phase: localvolume.Installing})
	want := "\rCopying [===                           ]  10%  10B of 100B\x1b[K\r\x1b[KInstalling the copy\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestPrintVolumes_hasARowForEachCopy(t *testing.T) {
	now := time.Now()
	type copies = []*volumestatus.Copy
	n1, n2 := volumestatus.Node{Hostname: "n1"}, volumestatus.Node{Hostname: "n2", Down: true}
	list := []volumestatus.Volume{
		{
			Name: "db", State: localvolume.Placed, Services: []string{"shop"}, Current: &volumestatus.Copy{Node: n2},
			Copies:   copies{{Node: n1, Origin: localvolume.Moved, Since: now.Add(-2 * time.Hour), Size: new(int64(2048))}},
			LastMove: &volumestatus.MoveResult{To: n1, At: now.Add(-5 * time.Minute), Error: "disk full"},
		},
		{Name: "logs", State: volumestatus.Untracked, Unrecorded: copies{{Node: n1, Containers: []string{"a\nb"}}}},
		{Name: "wiki", State: localvolume.Ambiguous, Copies: copies{{Node: n1, Origin: localvolume.Found}}},
	}
	want := `NAME   NODE        STATE                       SIZE   USED BY
db     n2 (down)   current                     ?      shop
db     n1          older (moved 2 hours ago)   2KiB   -
logs   n1          untracked                   ?      a?b
wiki   -           ambiguous                   -      -
wiki   n1          may be current              ?      -

db: the data is on n2, which is down. To start without it: skep volume give-up db
db: the move to n1 was undone 5 minutes ago: disk full
wiki: several nodes have data. Choose one: skep volume use wiki NODE
`
	var out strings.Builder
	if err := printVolumes(&out, list, now); err != nil || out.String() != want {
		t.Errorf("got %v\n%swant\n%s", err, &out, want)
	}
}

func TestVolumeNotes_offerCopiesOfNodesThatAreUp(t *testing.T) {
	type copies = []*volumestatus.Copy
	n1, n3 := volumestatus.Node{Hostname: "n1"}, volumestatus.Node{Hostname: "n3"}
	unusable := copies{
		{Node: n1, Origin: localvolume.Abandoned},
		{Node: volumestatus.Node{Down: true}, Origin: localvolume.Found},
		{Node: volumestatus.Node{Removed: true}, Origin: localvolume.Found},
	}
	found := copies{{Node: n1, Origin: localvolume.Found}}
	for _, c := range []struct {
		rejoined           bool
		copies, unrecorded copies
		want               string
	}{
		{rejoined: true, copies: found, want: "has its hostname. If that has the data: skep volume use db n2. "},
		{copies: found, want: "If n1 has the current data: skep volume use db n1. "},
		{unrecorded: copies{{Node: n3}}, want: "skep volume use db n3. "},
		{copies: found, unrecorded: copies{{Node: n3}}, want: "skep volume use db NODE. "},
		{copies: unusable, want: "which is down. "},
	} {
		notes := volumeNotes(volumestatus.Volume{
			Name: "db", State: localvolume.Placed, Copies: c.copies, Unrecorded: c.unrecorded,
			Current: &volumestatus.Copy{Node: volumestatus.Node{Hostname: "n2", Down: true, Rejoined: c.rejoined}},
		}, time.Now())
		want := c.want + "To start without it: skep volume give-up db"
		if len(notes) != 1 || !strings.HasSuffix(notes[0], want) {
			t.Errorf("got %q, want %q", notes, want)
		}
	}
}
