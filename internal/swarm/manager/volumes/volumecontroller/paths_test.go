package volumecontroller_test

import (
	"testing"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const singleFile = "/srv/acme.json"

// listingPaths puts a service with some data paths into the stack shop. It must follow the option labeled.
func listingPaths(paths ...string) option {
	return func(spec *swarmv1.ServiceSpec) {
		spec.Annotations.Labels[swarmv1.LabelStack] = "shop"
		for _, path := range paths {
			skeplabel.DataPaths.Add(spec.GetAnnotations().GetLabels(), path)
		}
	}
}

func (s *swarm) writeFile(nodes ...string) {
	for _, node := range nodes {
		s.engines.change(node, func(d *disk) { d.volumes[singleFile], d.tokens[singleFile] = "keys", localvolume.FileToken })
	}
}

func (s *swarm) wantPath(name string, state localvolume.State, node string) {
	s.Helper()
	s.pass(settleTime)
	if r := s.record(name); r == nil || r.State != state || r.Node.ID != node {
		s.Fatalf("the record is %+v, want it %s on %q", r, state, node)
	}
}

func TestDataPath_getsItsHomeWhereItsTaskRuns(t *testing.T) {
	for mount, name := range map[string]string{singleFile: singleFile, singleFile + ":ro": singleFile, directory + ":ro": directory} {
		inSwarm(t, func(s *swarm) {
			for _, node := range []string{"n1", "n2", "n3"} {
				s.writeFile(node)
				s.fill(node, directory, "themes")
			}
			s.deploy("db", mounting(mount), waiting())
			node, task := s.nodesOf("db")[0], s.wanted("db")[0].GetId()
			if mount == singleFile {
				s.wantPath(name, localvolume.Shared, "")
			}
			s.deploy("db", mounting(mount), waiting(), listingPaths(name))
			s.wantPath(name, localvolume.Placed, node)
			if s.wanted("db")[0].GetId() != task || s.record(name).Stack != "shop" {
				s.Errorf("%s: the task was replaced, or the record lacks its stack: %+v", mount, s.record(name))
			}
		})
	}
}

func TestFile_canGetItsHomeBeforeAServiceMountsIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.writeFile("n1", "n3")
		_, err := volumeapi.New(s.store, s.engines, nil).Use(s.Context(), &skepv1.UseVolumeRequest{Volume: singleFile, Node: "n3"})
		if err != nil {
			s.Fatal(err)
		}
		s.wantPath(singleFile, localvolume.Placed, "n3")
		s.deploy("db", mounting(singleFile), waiting(), listingPaths(singleFile))
		s.wantRunning("db", "n3")
	})
}

func TestFile_onAnOldNodeLeavesTheStandbyGoing(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.volumes[singleFile], d.shared[singleFile] = "keys", true })
		s.writeFile("n3")
		s.database("n1", mounting(singleFile), withStandby(), listingPaths(singleFile))
		s.wantPath(singleFile, localvolume.Shared, "")
		s.wantStandbys(0, "n2 rows")
	})
}

func TestDataPath_withoutWritersMayBeMadeAgain(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", directory, "themes")
		s.database("n1", mounting(directory+":ro"), withStandby(), listingPaths(directory))
		s.engines.change("n1", func(d *disk) { d.tokens[directory] = "second" })
		s.wantPath(directory, localvolume.Placed, "n1")
		s.engines.change("n1", func(d *disk) { d.remove(directory) })
		s.wantPath(directory, localvolume.Missing, "n1")
		s.engines.change("n1", func(d *disk) { d.volumes[directory], d.tokens[directory] = "themes", "third" })
		s.fill("n1", "data", "more rows")
		s.wantStandbys(2*time.Minute, "n2 more rows")
		if got := volumes.StandbyOf(s.store.View(), "data").Tokens[directory]; got != "third" || s.content("n2", directory+".older") != "" {
			s.Errorf("the standby has the token %q, or was set aside", got)
		}
	})
}
