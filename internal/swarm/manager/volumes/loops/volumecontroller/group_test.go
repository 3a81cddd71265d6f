package volumecontroller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/drain"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// member deploys a service of the stack shop. Its paths are data paths, and its new data is on n1.
func (s *swarm) member(name string, options ...option) {
	s.deploy(name, append(options, func(spec *swarmv1.ServiceSpec) {
		if spec.Annotations.Labels == nil {
			spec.Annotations.Labels = map[string]string{}
		}
		spec.Annotations.Labels[swarmv1.LabelStack] = "shop"
		for _, m := range spec.GetTask().GetContainer().GetMounts() {
			if m.GetType() == swarmv1.Mount_BIND {
				skeplabel.DataPaths.Add(spec.Annotations.Labels, m.GetSource())
			}
			if s.record(m.GetSource()) == nil {
				s.fill("n1", m.GetSource(), "rows")
			}
		}
	})...)
	s.pass(2 * time.Second)
}

func (s *swarm) wantDataOn(node string, names ...string) {
	s.Helper()
	s.pass(2 * settleTime)
	for _, name := range names {
		if r := s.record(name); r.Node.ID != node {
			s.Fatalf("want %s on %s: %s", name, node, r.Encode())
		}
	}
}

// wantCopies waits, and checks the standbys, such as "n2 [data files]". Meanwhile, no volume in them may lose its copy.
func (s *swarm) wantCopies(want ...string) {
	s.Helper()
	copied := map[string]bool{}
	for range 40 {
		for r := range records.All(s.store.View()) {
			has := records.StandbyOf(s.store.View(), r.Name) != nil
			if copied[r.Name] && !has && strings.Contains(fmt.Sprint(want), r.Name) {
				s.Fatalf("%s has lost its copy", r.Name)
			}
			copied[r.Name] = has
		}
		s.pass(time.Second / 2)
	}
	var got []string
	for _, standby := range records.Standbys(s.store.View()) {
		got = append(got, fmt.Sprintf("%s %v", standby.Node, standby.Volumes()))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.Fatalf("the standbys are %q, want %q; %s", got, want, s.standbyWarning())
	}
}

func (s *swarm) wantRefusal(err error, part string) {
	s.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		s.Fatalf("got %v, want an error with %q", err, part)
	}
}

func (s *swarm) describeAs(node string, change func(*swarmv1.NodeDescription)) {
	s.changeNode(node, func(n *swarmv1.Node) {
		n.Description = proto.CloneOf(n.Description)
		change(n.Description)
	})
}

func TestGroup_movesTogetherExceptForWhatIsTiedToItsHome(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"))
		s.member("app", mounting("/shop/html/uploads"), constrained("node.id!=n2"))
		s.member("web", mounting("/shop/html:ro"))
		s.member("proxy", mounting("certificates"), constrained("node.id==n1"))
		// These engines do not copy a directory with the one around it.
		s.fill("n1", "/shop/html/uploads", "")
		s.fill("n3", "/shop/html/uploads", "")
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantDataOn("n3", "data", "/shop/html", "/shop/html/uploads")
		if s.record("data").LastMove.ID != s.record("/shop/html").LastMove.ID {
			s.Error("the drain took several moves")
		}
		s.setAvailability("n1", swarmv1.NodeSpec_ACTIVE)
		s.wantRefusal(s.startMove(replacement.MoveRequest{Volume: "/shop/html", To: "n2"}), "constraints of service app")
		s.move("data", "n1")
		s.wantDataOn("n1", "data", "/shop/html", "/shop/html/uploads", "certificates")

		s.member("db", mounting("data"), constrained("node.id==n3"))
		s.wantRunning("db", "n3")
		s.wantDataOn("n1", "/shop/html")
	})
}

func TestGroup_countsAsAWholeForTheMoveLimit(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"))
		s.member("app", mounting("files"))
		s.fill("n1", "files", strings.Repeat("x", moveLimit))
		const want = "the 2 volumes that move together have more than 100B"
		if got := drain.Immovable(s.Context(), s.store.View(), s.settings, s.engines, "n1"); len(got) != 1 || !strings.Contains(got[0], want) {
			s.Errorf("the check before the drain says %q", got)
		}
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantWaiting("db", want)
		s.move("data", "n2")
		s.wantRunning("app", "n2")
	})
}

func TestStandby_ofAStackHasTheDataOfItsLabeledServices(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.do(func(tx *store.Tx) error {
			home := localvolume.Node{ID: "n1"}
			return records.Put(tx, &localvolume.Record{Name: "/shop/new", State: localvolume.Placed, Node: home, Reserved: true})
		})
		s.member("later", mounting("/shop/new"), withStandby(), replicas(0))
		s.member("db", mounting("data"), withStandby())
		s.member("web", mounting("/shop/html:ro"), withStandby())
		s.member("backup", mounting("data:ro", "dumps"))
		s.member("proxy", mounting("certificates"), withStandby(), constrained("node.id==n1"))
		s.wantCopies("n2 [/shop/html data]")
		s.member("app", mounting("files"), withStandby())
		s.wantCopies("n2 [/shop/html data files]")
		s.remove("app")
		s.wantCopies("n2 [/shop/html data]")
		s.move("data", "n2")
		s.wantDataOn("n2", "data", "dumps", "/shop/html", "/shop/new")
		s.wantCopies("n1 [/shop/html data]")

		s.setUp("n2", false)
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantWaiting("db")
		s.wantRefusal(s.failOver(), "node n1 takes no tasks")
		s.setAvailability("n1", swarmv1.NodeSpec_ACTIVE)
		if err := s.failOver(); err != nil {
			s.Fatal(err)
		}
		s.wantDataOn("n1", "data", "/shop/html", "/shop/new")
	})
}

func TestStandbys_mergeAndSplitWithoutLosingACopy(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"), withStandby(), constrained("node.id!=n3"))
		s.member("app", mounting("files"), withStandby(), constrained("node.id!=n2"))
		s.wantCopies("n2 [data]", "n3 [files]")
		if got := datagroup.StandbyStatus(s.store.View(), time.Now())["files"].Warning(); !strings.Contains(got, "not copied together") {
			s.Errorf("the warning is %q", got)
		}
		s.member("db", mounting("data"), withStandby())
		s.wantCopies("n3 [data files]")
		s.member("app", mounting("files"), withStandby(), constrained("node.id==n1"))
		s.wantCopies("n3 [data files]", "n3 [data]")
		s.member("app", mounting("files"), withStandby())
		s.wantCopies("n3 [data files]")

		s.setUp("n1", false)
		s.wantWaiting("db")
		s.do(func(tx *store.Tx) error { return replacement.GiveUp(tx, "files", time.Now()) })
		if err := s.failOver(); err != nil {
			s.Fatal(err)
		}
		if s.wantRunning("db", "n3"); s.olderContent("n3", "files") != "rows" {
			s.Error("the standby of the data that was given up has not become an older copy")
		}
	})
}

func TestImages_ofAllFollowersReachTheStandbyAndTheTarget(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", labeled(skeplabel.Standby, "24h"))
		round := records.StandbyOf(s.store.View(), "data").Time
		s.deploy("report", mounting("data:ro"), replicas(0), func(spec *swarmv1.ServiceSpec) {
			spec.Task.GetContainer().Image = "report"
		})
		if s.pass(settleTime); !records.StandbyOf(s.store.View(), "data").Time.Equal(round) {
			s.Error("a new image has caused a round")
		}
		s.move("data", "n3")
		s.pass(time.Second)
		for _, node := range []string{"n2", "n3"} {
			s.engines.change(node, func(d *disk) {
				if !slices.Contains(d.images, "report") {
					s.Errorf("%s has the images %v", node, d.images)
				}
			})
		}
	})
}
