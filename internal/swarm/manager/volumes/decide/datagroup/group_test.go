package datagroup_test

import (
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func (s swarm) group(volume string) *datagroup.Group {
	s.Helper()
	g, err := datagroup.NewGroup(s.data(), volume)
	if err != nil {
		s.Fatal(err)
	}
	return g
}

func (s swarm) wantRefusal(volume, node, part string) {
	s.Helper()
	n := s.store.View().Nodes.Get(node)
	err := s.group(volume).To(n, false).CheckMove(n, nil)
	if err == nil || !strings.Contains(err.Error(), part) {
		s.Errorf("the move to %s: got %v, want an error with %q", node, err, part)
	}
}

func TestGroup_hasWhatItsServicesMayTakeAlong(t *testing.T) {
	for _, c := range []struct{ name, services, byUser, byConstraint string }{
		{"its stack", "shop_db data, shop_app files, blog_db posts", "data files", "data"},
		{"not what is tied to its home", "shop_db data, shop_proxy keys node.id==n1", "data", "data"},
		{"not what spreads", "shop_db data, shop_etcd keys skep.data=spread", "data", "data"},
		{"what its writer writes", "db data wal, app files", "data wal", "data wal"},
		{"what a reader of its stack needs", "shop_db data, shop_backup data:ro dumps", "data dumps", "data dumps"},
		{"only the paths of another reader", "shop_db data, backup data:ro dumps /scripts:ro", "/scripts data", "/scripts data"},
		{"not what its writer reads of others", "shop_db rows, report data rows:ro", "data", "data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t)
			s.run(strings.Split(c.services, ",")...)
			target := s.store.View().Nodes.Get("n2")
			if got := names(s.group("data").To(target, false).Records); got != c.byUser {
				t.Errorf("a user's move takes %q, want %q", got, c.byUser)
			}
			if got := names(s.group("data").To(target, true).Records); got != c.byConstraint {
				t.Errorf("a constraint takes %q, want %q", got, c.byConstraint)
			}
		})
	}
}

func TestGroup_ofUnwrittenDataLeavesReadersThatWouldHoldItsWriterBack(t *testing.T) {
	for _, c := range []struct{ name, others, want string }{
		{"the reader can follow", "shop_web data:ro cache", "cache data"},
		{"the reader must stay", "shop_web data:ro cache node.id==n1", "data"},
		{"a database would stop", "shop_db rows, shop_backup data:ro rows:ro", "data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t)
			empty := placed("data", "n1")
			empty.Unwritten = true
			s.put(empty)
			s.run(strings.Split(c.others+", shop_app data node.id==n2", ",")...)
			target := s.store.View().Nodes.Get("n2")
			moving := s.group("data").To(target, true)
			if err := moving.CheckMove(target, nil); err != nil || names(moving.Records) != c.want {
				t.Errorf("the move takes %q, want %q; the error is %v", names(moving.Records), c.want, err)
			}
		})
	}
}

func TestGroup_goesOnlyWhereItsReadersCanStart(t *testing.T) {
	s := newSwarm(t)
	s.describe("n2", func(d *swarmv1.NodeDescription) { d.Resources = nil })
	s.put(&localvolume.Record{Name: "nfs", State: localvolume.Shared, Candidates: []string{"n1", "n2", "n4"}})
	s.run("db data", "web data:ro nfs large")
	s.wantRefusal("data", "n2", "cannot run service web")
	s.wantRefusal("data", "n3", "lacks nfs")
	if targets, err := s.group("data").Targets(false, nil, nil); !slices.Equal(targets, []string{"n4"}) {
		t.Errorf("the targets are %v: %v", targets, err)
	}
}

func TestGroup_movesToNoNodeThatIsTooOld(t *testing.T) {
	s := newSwarm(t)
	s.run("db data")
	s.describe("n2", storetest.MakeTooOld)
	s.wantRefusal("data", "n2", compat.TooOld("n2").Error())
}

func TestProtections_haveTheDataOfTheLabeledServicesThatCanShareANode(t *testing.T) {
	const label = " skep.standby=1m"
	for _, c := range []struct{ name, services, want string }{
		{"one for a stack", "shop_db data" + label + ", shop_app files" + label + ", blog_db posts" + label, "data files, posts"},
		{"no data of a reader without the label", "shop_db data" + label + ", shop_backup data:ro dumps", "data"},
		{"no node for both", "shop_db data" + label + ", shop_proxy keys node.id==n1" + label, "data, keys"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t)
			s.run(strings.Split(c.services, ",")...)
			var all []string
			for _, p := range datagroup.Protections(s.store.View()) {
				all = append(all, names(p.Records))
			}
			if got := strings.Join(all, ", "); got != c.want {
				t.Errorf("the protections have %q, want %q", got, c.want)
			}
		})
	}
}
