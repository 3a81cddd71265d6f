//go:build linux

package volumes_test

import (
	"testing"
	"time"
)

// TestPaths_areDataLikeVolumes takes a directory, a directory inside of it and a single file around three machines.
func TestPaths_areDataLikeVolumes(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "worker")
	work := t.TempDir()
	const (
		outer = "/opt/shop/app"
		inner = "/opt/shop/app/db"
		file  = "/opt/shop/acme.json"
	)
	s.shellOn(t, s.n2, `mkdir -p $1; echo rows >$1/note; echo keys >$2; chown 70:71 $2; chmod 640 $2`, inner, file)
	s.create(t, "db", outer+",type=bind", "--mount", "type=bind,dst=/db,src="+inner, "--mount", "type=bind,dst=/acme,src="+file,
		"--label", `skep-deploy.data-paths=["`+outer+`","`+inner+`","`+file+`"]`)
	wantOn := func(t *testing.T, n *node) {
		t.Helper()
		eventually(t, func() error { return contains(s.running(t, "db.1").Node, n.Name) })
		s.waitForFile(t, "/db/note", "rows")
		s.waitForFile(t, "/acme", "keys")
		must(t, contains(s.run(t, n, "stat", "-c", "%u:%g %a", file), "70:71 640"))
	}
	wantOn(t, s.n2)
	step(t, "refusals stop no task", func(t *testing.T) {
		before := s.running(t, "db.1")
		s.shellOn(t, s.n3, `mkdir -p $1; echo foreign >$1/note`, outer)
		out, _ := s.trySkepVolume("move", inner, "n3")
		must(t, contains(out, "n3 has other files at "+outer, "--replace"))

		s.DockerAt(t, s.n2.Host(), "run", "-d", "--name", "reader", "--network", "none", "-v", inner+":/db:ro", image, "tiny", "sleep")
		out, _ = s.trySkepVolume("move", outer, "n1")
		must(t, contains(out, "container reader"))
		s.DockerAt(t, s.n2.Host(), "rm", "-f", "reader")

		s.shellOn(t, s.n2, `mv $1 /opt/elsewhere; ln -s /opt/elsewhere $1`, inner)
		for _, command := range [][]string{{"move", outer, "n1"}, {"export", "-o", work + "/link.tar", outer, inner}} {
			out, _ = s.trySkepVolume(command...)
			must(t, contains(out, inner+" leads through a link"))
		}
		s.shellOn(t, s.n2, `rm $1; mv /opt/elsewhere $1`, inner)
		must(t, contains(s.running(t, "db.1").Name, before.Name))
	})
	step(t, "moves delete only what a move has left", func(t *testing.T) {
		s.skepVolume(t, "move", "--replace", "--yes", inner, "n3")
		wantOn(t, s.n3)
		s.shellOn(t, s.n3, `grep foreign $1.older-*/note`, outer)
		s.skepVolume(t, "move", file, "n1")
		wantOn(t, s.n1)
		s.setAvailability(t, s.n3, "drain")
		s.setAvailability(t, s.n1, "drain")
		wantOn(t, s.n2)
		s.setAvailability(t, s.n3, "active")
		eventually(t, func() error {
			return contains(s.run(t, s.n2, "sh", "-c", "echo [$(ls -A /opt/shop)]"), "[acme.json app]")
		})
	})
	step(t, "a failover sets an older copy aside", func(t *testing.T) {
		s.shellOn(t, s.n2, `echo later >>$1/note`, inner)
		s.update(t, "db", "--label-add", "skep.standby=1s")
		s.waitForStandby(t, file, s.n3, time.Now())
		s.powerOff(t, s.n2)
		s.waitForReason(t, "db", "skep volume failover")
		s.skepVolume(t, "failover", "--yes", inner)
		wantOn(t, s.n3)
		s.waitForFile(t, "/db/note", "later")
		s.shellOn(t, s.n3, `grep rows $1.older-*/db/note; grep keys $2.older-*`, outer, file)
	})
	step(t, "export and import", func(t *testing.T) {
		s.skepVolume(t, "export", "-o", work+"/all.tar", outer, inner, file)
		s.update(t, "db", "--replicas", "0")
		s.waitUntilStopped(t, "db.")
		s.shellOn(t, s.n3, `echo broken | tee $1/note $2`, inner, file)
		for _, name := range []string{file, outer} {
			s.retrySkepVolume(t, "import", "--yes", "-i", work+"/all.tar", name)
		}
		out, _ := s.trySkepVolume("import", "--yes", "-i", work+"/all.tar", inner)
		must(t, contains(out, "only as a part of "+outer))
		s.skepVolume(t, "use", "--yes", inner, "n3")
		s.update(t, "db", "--replicas", "1")
		wantOn(t, s.n3)
	})
	step(t, "a directory that was given up", func(t *testing.T) {
		s.run(t, s.n3, "rm", "-r", inner)
		s.DockerAt(t, s.n3.Host(), "kill", s.running(t, "db.1").Name)
		s.waitForReason(t, "db", "vanished from n3")
		s.retrySkepVolume(t, "give-up", "--yes", inner)
		s.waitForFile(t, "/acme", "keys")
	})
}
