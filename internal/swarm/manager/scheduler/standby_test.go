package scheduler_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestChooseStandby_weighsFailuresThenCopiesThenOtherStacks(t *testing.T) {
	now := time.Now()
	on := func(id string) localvolume.Node { return localvolume.Node{ID: id, Hostname: id} }
	for _, c := range []struct {
		name string
		// present is the standby on b, if it has an ID.
		present localvolume.Standby
		// formerHome has what a move has left, and crowded is the home of another stack.
		formerHome, crowded, want string
	}{
		{name: "the hostname after the home's", want: "b"},
		{name: "fewer stacks", crowded: "b", want: "c"},
		{name: "a former home among equals", formerHome: "c", want: "c"},
		{name: "no crowded former home", formerHome: "b", crowded: "b", want: "c"},
		{name: "a copy that has begun", present: localvolume.Standby{ID: "s"}, crowded: "b", want: "b"},
		{name: "not a node that has failed", present: localvolume.Standby{ID: "s", Time: now, Unfit: now}, want: "c"},
		{name: "a current copy", present: localvolume.Standby{ID: "s", Time: now}, crowded: "b", want: "b"},
		{name: "also beside a former home", present: localvolume.Standby{ID: "s", Time: now}, formerHome: "c", want: "b"},
		{name: "unless that has fewer stacks", present: localvolume.Standby{ID: "s", Time: now}, formerHome: "c", crowded: "b", want: "c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := threeNodes(t)
			s.hold(members("db data skep.standby=1m, blog posts" + ofBlog)...)
			data := &localvolume.Record{Name: "data", State: localvolume.Placed, Node: on("a"), Created: true}
			if c.formerHome != "" {
				data.AddCopy(localvolume.Copy{Node: on(c.formerHome), Origin: localvolume.Moved})
			}
			s.record(data)
			s.record(&localvolume.Record{Name: "posts", State: localvolume.Placed, Node: on(cmp.Or(c.crowded, "a"))})
			c.present.Node = on("b")
			p := datagroup.Protections(s.View())[0]
			if c.present.ID != "" {
				p.Standbys = append(p.Standbys, &c.present)
			}
			options := []*localvolume.Standby{{Node: on("c")}, &c.present}
			if got := scheduler.New(scheduler.Config{}).ChooseStandby(s.View(), p, options, now); got.Node.ID != c.want {
				t.Errorf("the standby goes to %s, want %s", got.Node, c.want)
			}
		})
	}
}
