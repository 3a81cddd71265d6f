package eventfeed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func recordObject(r *localvolume.Record) *swarmv1.Object {
	resource := &swarmv1.Resource{Kind: localvolume.Kind, Payload: &anypb.Any{Value: r.Encode()}}
	return &swarmv1.Object{Object: &swarmv1.Object_Resource{Resource: resource}}
}

func TestVolumeEvents_followTheRecord(t *testing.T) {
	type record = localvolume.Record
	n1, n2 := localvolume.Node{ID: "1", Hostname: "n1"}, localvolume.Node{ID: "2", Hostname: "n2"}
	giveUp := func(r *record) { r.GiveUp(time.Unix(1, 0)) }
	use := func(n localvolume.Node) func(*record) { return func(r *record) { giveUp(r); r.Place(n, true) } }
	vanish := func(r *record) { r.State = localvolume.Missing }
	doubt := func(r *record) { r.Unplace(); r.State = localvolume.Ambiguous }
	progress := func(r *record) { r.Move = &localvolume.Move{ID: "m", To: n2, Copied: 5} }
	move := func(r *record) {
		r.AddCopy(localvolume.Copy{Node: n1, Origin: localvolume.Moved})
		r.Place(n2, true)
		r.LastMove = &localvolume.MoveResult{ID: "m", From: n1, To: n2}
	}
	fail := func(id string, automatic bool) func(*record) {
		return func(r *record) {
			r.LastMove = &localvolume.MoveResult{ID: id, From: n1, To: n2, Error: "full", Automatic: automatic}
		}
	}
	const failed = "move-failed map[error:full from:n1 name:data to:n2]"
	for name, c := range map[string]struct {
		before, change func(*record) // before is applied to a volume on n1
		want           string
	}{
		"given up":               {nil, giveUp, "give-up map[name:data node:n1]"},
		"given up when missing":  {vanish, giveUp, "give-up map[name:data node:n1]"},
		"given up when in doubt": {doubt, giveUp, "give-up map[name:data]"},
		"an empty start":         {giveUp, func(r *record) { r.Place(n2, false) }, ""},
		"removed":                {nil, (*record).Unplace, ""},
		"a new ID of the node":   {nil, func(r *record) { r.Place(localvolume.Node{ID: "3", Hostname: "n1"}, true) }, ""},
		"vanished":               {nil, vanish, "missing map[name:data node:n1]"},
		"still missing":          {vanish, func(r *record) { r.Owner = "db" }, ""},
		"restored":               {vanish, use(n1), "use map[name:data node:n1]"},
		"chosen":                 {doubt, use(n2), "use map[name:data node:n2]"},
		"another copy":           {nil, use(n2), "give-up map[name:data node:n1]; use map[name:data node:n2]"},
		"progress":               {move, progress, ""},
		"moved":                  {progress, move, "move map[from:n1 name:data to:n2]"},
		"failed":                 {nil, fail("a", true), failed},
		"retried by a user":      {fail("a", true), fail("b", false), failed},
		"retried automatically":  {fail("a", true), fail("b", true), ""},
	} {
		r := &record{Name: "data", State: localvolume.Placed, Node: n1, Created: true}
		if c.before != nil {
			c.before(r)
		}
		old := recordObject(r)
		c.change(r)
		var got []string
		change := &swarmv1.WatchMessage_Event{Action: updated, Object: recordObject(r), OldObject: old}
		for _, ev := range volumeEvents(change) {
			got = append(got, fmt.Sprint(ev.Action, " ", ev.Actor.Attributes))
			if ev.Type != "volume" || ev.Scope != "swarm" || ev.Actor.ID != "data" {
				t.Errorf("%s: got %s", name, ev.Raw)
			}
		}
		if got := strings.Join(got, "; "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
