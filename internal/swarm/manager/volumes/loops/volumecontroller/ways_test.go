package volumecontroller_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/advice"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// wantWaysOut checks the commands that are offered for the volume data, and that the task of db shows the same ways.
func (s *swarm) wantWaysOut(commands ...string) {
	s.Helper()
	s.pass(settleTime)
	ways := advice.WaysOut(s.store.View(), nil, s.record("data"))
	var got []string
	for _, way := range ways {
		if way.Command != "" {
			got = append(got, way.Command[len("skep volume "):])
		}
	}
	if !slices.Equal(got, commands) {
		s.Fatalf("the ways out are %q, want the commands %q", ways, commands)
	}
	s.wantWaiting("db", ways.String())
}

func TestWaysOut_followTheNodeOfTheStandby(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data", "rows")
		s.member("db", mounting("data", "wal"), withStandby())
		s.wantStandbys(time.Minute, "n2 rows")
		all := []string{"failover --stack shop", "import --stack shop -i FILE", "give-up data wal"}
		s.setUp("n1", false)
		s.wantWaysOut(all...)
		s.setUp("n2", false)
		s.wantWaysOut(all[1:]...)
		s.wantWaiting("db", "is on n2, which is down")
		s.setUp("n2", true)
		s.wantWaysOut(all...)
		s.removeNode("n2")
		s.setUp("n3", false)
		s.wantWaysOut(all[1:]...)
	})
}

func TestWaysOut_offerOnlyRecordedCopiesOnNodesThatAreUp(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n2"}); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n2")
		s.fill("n3", "data", "")
		s.setUp("n2", false)
		s.wantWaysOut("use data n1", "import data -i FILE", "give-up data")
		s.setUp("n1", false)
		s.wantWaysOut("import data -i FILE", "give-up data")
	})
}

func TestStandby_isNoCopyOnANewNodeUntilARound(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		hasCopy := func() bool { return datagroup.StandbyStatus(s.store.View(), time.Now())["data"].HasCopy() }
		s.database("n1", withStandby())
		s.setUp("n1", false)
		s.removeNode("n2")
		s.join("new", "n2")
		s.wantWaiting("db", "only if that new node has the disk")
		if hasCopy() {
			s.Error("a new machine counts as having the copy")
		}
		s.setUp("n1", true)
		if s.pass(2 * time.Minute); !hasCopy() {
			s.Error("a round has not confirmed the copy")
		}
	})
}

func TestHomesOf_namesOnlyAMoveThatWouldWork(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		shop := labeled(swarmv1.LabelStack, "shop")
		want := func(target string, homes ...string) {
			s.Helper()
			s.pass(settleTime)
			h := advice.HomesOf(stackdata.Read(s.store.View()), "shop")
			if h.Target != target || !slices.Equal(h.Homes, homes) {
				s.Fatalf("got %+v, want the target %q for %v", h, target, homes)
			}
			if target != "" && h.Move[0].Command != "skep volume move --stack shop "+target {
				s.Errorf("the move is %q", h.Move)
			}
		}
		s.database("n2", mounting("wal"), shop)
		s.fill("n3", "files", "pictures")
		s.deploy("web", mounting("files"), shop)
		want("n2", "n2", "n3")
		s.deploy("web", mounting("files"), shop, constrained("node.hostname==n3"))
		want("n3", "n2", "n3")
		s.setUp("n2", false)
		want("", "n2", "n3")
		s.wantWaysOut("import data -i FILE && skep volume import wal -i FILE", "give-up data wal")
		s.member("web", mounting("files"), labeled(skeplabel.Data, skeplabel.DataSpread))
		want("", "n2")
	})
}

// wantLossesNamed checks that each command in the ways out for the volume data says what it loses.
func (s *swarm) wantLossesNamed() volumestatus.Ways {
	s.Helper()
	s.pass(settleTime)
	ways := advice.WaysOut(s.store.View(), nil, s.record("data"))
	for _, way := range ways {
		if way.Command != "" && !strings.Contains(way.Text, ", and lose ") {
			s.Errorf("%q does not say what %s loses", way.Text, way.Command)
		}
	}
	return ways
}

func TestWaysOut_sayWhatTheyLose(t *testing.T) {
	for name, cause := range map[string]func(*swarm){
		"the home is down":      func(s *swarm) { s.setUp("n1", false) },
		"the data has vanished": func(s *swarm) { s.engines.change("n1", func(d *disk) { d.remove("data") }) },
		"a namesake has joined": func(s *swarm) { s.setUp("n1", false); s.join("new", "n1") },
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.database("n1", withStandby())
				s.wantStandbys(time.Minute, "n2 rows")
				cause(s)
				s.resign() // a new leader asks the nodes again
				s.lead()
				if ways := s.wantLossesNamed(); len(ways) < 2 {
					s.Errorf("the ways are %q", ways)
				}
			})
		})
	}
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data", "rows")
		s.fill("n2", "data", "other rows")
		s.deploy("db", mounting("data"))
		if ways := s.wantLossesNamed(); !ways.Has(volumestatus.UseCopy) {
			s.Errorf("the ways are %q", ways)
		}
	})
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		s.wantWaiting("db", "by itself, and loses the writes after 2000-01-01")
	})
}

func TestWaysOut_fitTheWholeStack(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		shop := labeled(swarmv1.LabelStack, "shop")
		s.database("n2", mounting("wal"), shop)
		s.fill("n3", "files", "pictures")
		s.deploy("web", mounting("files"), shop)
		s.wantRunning("web", "n3")
		s.setUp("n2", false)
		s.join("new", "n2")
		s.wantWaiting("db", "skep volume use data n2 && skep volume use wal n2;",
			"lose all of this data (the stack's other data stays, and may not match): skep volume give-up data wal")
	})
}
