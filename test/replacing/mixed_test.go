//go:build linux

package replacing_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// previousRelease is the last one in which the leader carried out no failover, import or restore as a stored operation.
const previousRelease = "e67d1ba1"

// The data moves and fails over in both directions between n2, which has the previous release, and n3, which has this version.
func TestPreviousRelease_movesAndFailsOverInEitherRole(t *testing.T) {
	t.Parallel()
	for name, isLeaderOld := range map[string]bool{"an old leader": true, "a new leader": false} {
		t.Run(name, func(t *testing.T) {
			s := newMachines(t)
			programs := map[string]string{"n1": s.Exe, "n2": labtest.Released(t, previousRelease), "n3": s.Exe}
			if isLeaderOld {
				programs["n1"] = programs["n2"]
			}
			s.formOf(programs)
			s.In("n2", "mkdir /srv/files && echo first >/srv/files/row")
			s.deploy("shop", `"data:/data", "/srv/files:/files"`, "volumes: {data: }\nx-skep: {standby: 2s}")
			for _, to := range []string{"n3", "n2"} {
				s.write("shop", "moved-to-"+to, "/data", "/files")
				s.skep("volume move --stack shop " + to)
				s.wantRows("shop", to, "moved-to-"+to, "/data", "/files")
			}
			var printed string
			for _, way := range []struct{ from, to string }{{"n2", "n3"}, {"n3", "n2"}} {
				s.write("shop", "copied-to-"+way.to, "/data", "/files")
				s.awaitStandby("shop_data", way.to)
				printed = s.failOver("shop", way.from)
				s.wantRows("shop", way.to, "copied-to-"+way.to, "/data", "/files")
				s.Must(s.Lab.Start(t.Context(), way.from))
				s.Start(way.from, programs[way.from])
				s.awaitReady()
			}
			// The second failover has set aside what the first had given up.
			s.In("n2", "grep -x copied-to-n3 /srv/files.older-*/row")
			if !isLeaderOld {
				s.want(printed, "stays as "+strings.TrimSpace(s.In("n2", "ls -d /srv/files.older-*")))
			}
		})
	}
}

// formOf makes a swarm with one manager, in which each machine has its own program.
func (s swarm) formOf(programs map[string]string) {
	s.T.Helper()
	for name, program := range programs {
		s.Start(name, program)
	}
	manager := s.Lab.Machines()[0].Addr.String()
	s.Run("docker swarm init --advertise-addr " + manager)
	for _, name := range []string{"n2", "n3"} {
		s.Run("docker -H " + s.Host(name) + " swarm join --token $(docker swarm join-token -q worker) " + manager)
	}
	s.awaitReady()
}
