package volumecontroller_test

import (
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestMachinePath_keepsAServiceOnTheNodesThatHaveIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", directory, "")
		s.fill("n3", directory, "films")
		listed := labeled(string(skeplabel.MachinePaths), `["`+directory+`"]`)
		s.deploy("player", mounting(directory+":ro"), listed, replicas(2))
		s.wantRunning("player", "n3", "n3")
		s.deploy("db", mounting("data"), waiting(), listingPaths(), replicas(0))
		s.deploy("index", mounting("index", directory+":ro"), listed, listingPaths(), replicas(0))
		s.deploy("db", mounting("data"), waiting(), listingPaths())
		s.wantRunning("db", "n3") // the only node that suits all of the stack
		s.setUp("n3", false)
		s.wantWaiting("player", directory)
		s.fill("n2", directory, "films")
		s.wantRunning("player", "n2", "n2")
	})
}

func TestReserve_holdsTheHomeUntilATaskCreatesTheDirectory(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		reserve := func(node string) func(*store.Tx) error {
			return func(tx *store.Tx) error { return replacement.Reserve(tx, directory, tx.Nodes.Get(node)) }
		}
		s.do(reserve("n2"))
		s.do(reserve("n3"))
		s.wantPath(directory, localvolume.Placed, "n3")
		s.deploy("db", mounting(directory), waiting())
		s.wantRunning("db", "n3")
		if err := s.try(reserve("n1")); !errdefs.IsConflict(err) {
			s.Errorf("a deploy with an outdated plan has got %v", err)
		}
	})
}

func TestDirectory_thatWasMovedKeepsOnlyItsNewRecord(t *testing.T) {
	const (
		moved = "/opt/db"
		token = "1a2b-3c4d-5e"
	)
	inSwarm(t, func(s *swarm) {
		s.engines.change("n2", func(d *disk) {
			d.volumes[directory] = "rows"
			d.tokens[directory] = token
		})
		s.deploy("db", mounting(directory), waiting())
		s.wantRunning("db", "n2")
		s.engines.change("n2", func(d *disk) {
			d.remove(directory)
			d.volumes[moved] = "rows"
			d.tokens[moved] = token
		})
		s.remove("db")
		s.wantPath(directory, localvolume.Missing, "n2")
		s.use(moved, "n2")
		s.deploy("db", mounting(moved), waiting())
		s.wantRunning("db", "n2")
		if r := s.record(directory); r != nil {
			s.Errorf("the former path has the record %+v", r)
		}
	})
}

func TestWaysOut_ignoreWhatARemovedServiceHasLeft(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", withStandby(), listingPaths())
		s.deploy("former", mounting("cache"), waiting(), listingPaths())
		s.wantRunning("former", "n1")
		s.remove("former")
		s.setUp("n1", false)
		s.wantWaiting("db", "skep volume failover --stack shop", "skep volume give-up data")
	})
}

func TestImport_goesToANodeWithTheMachinePathsOfTheServices(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", directory, "films")
		s.fill("n3", directory, "films")
		s.database("n1", mounting(directory+":ro"), labeled(string(skeplabel.MachinePaths), `["`+directory+`"]`))
		s.setUp("n1", false)
		s.wantWaysOut("import data -i FILE", "give-up data")
		h := &localvolume.Handover{Kind: localvolume.ImportMove, Loads: []localvolume.Load{{Names: []string{"data"}}}}
		nodes, problems := scheduler.New(scheduler.Config{}).PlaceLoads(s.store.View(), h, time.Now())
		if nodes[0].ID != "n3" || problems[0] != nil {
			s.Errorf("the import goes to %s (%v), want n3", nodes[0], problems[0])
		}
		s.setUp("n3", false)
		_, problems = scheduler.New(scheduler.Config{}).PlaceLoads(s.store.View(), h, time.Now())
		if problems[0] == nil {
			s.Error("the import goes to a node that lacks the path")
		}
	})
}
