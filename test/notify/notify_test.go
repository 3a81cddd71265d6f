//go:build linux

package notify_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// anything is a pattern for all causes.
const anything = ""

func TestFaults_giveOneMessageEachAndOneAtTheirEnd(t *testing.T) {
	s := newSwarm(t, 3, 1)
	s.manager = "n2"
	shown, err := s.try(lab.Hub, "$SKEP notify add "+mailURL("smtp", "wrong-"+token))
	if err == nil || !strings.Contains(shown, "535") {
		t.Errorf("with a wrong password: %s", shown)
	}
	shown += s.run("! $SKEP notify rm http://" + hub + "/hook/" + token)
	s.run("$SKEP notify add --heartbeat http://" + hub + "/heartbeat/" + token + " && $SKEP notify test heartbeat")
	s.run("$SKEP notify add http://" + hub + "/late/" + token)
	s.hangs.Store(true)

	night := time.Now().UTC().Add(25 * time.Second).Truncate(time.Minute).Add(time.Minute)
	s.service(fmt.Sprintf("--name nightly --constraint node.hostname==n2 --mode replicated-job --restart-condition none "+
		"--label 'skep.schedule=%d %d * * * zone=UTC'", night.Minute(), night.Hour()), token)
	began := time.Now()
	s.service("--name loop --constraint node.hostname==n2 --restart-delay 15s", token)
	s.in("n3", "fallocate -l 95M /run/skep/filler")
	s.crash("n1", "n4")
	causes := []string{".*nightly", ".*loop", "The disk with /run/skep on n3", "Node n1 ", "Node n4 "}
	s.await(began, "Fault", causes[1:]...)
	s.until("$SKEP doctor | grep 'receiver webhook-2 fails: no answer'")
	shown += s.run("$SKEP notify ls; $SKEP notify ls --json; $SKEP doctor; docker secret ls")
	s.hangs.Store(false)
	s.boot("n1", "n4")
	s.await(night, "Fault", causes[0])

	s.run("docker service rm loop nightly")
	s.in("n3", "rm /run/skep/filler")
	s.await(time.Now(), "Resolved", causes...)
	s.wantCounts(1, causes...)
	if longtest.Enabled() { // a busy machine may have further faults
		s.wantCounts(len(causes), anything)
	}
	s.eventually(func() error {
		return check(int(s.late.Load()) == len(s.received()), "the receiver that hung lacks messages")
	})
	if n := s.heartbeats.Load(); n < 6 {
		t.Errorf("got %d heartbeats", n)
	}
	for line := range strings.Lines(shown + s.run("cat n?.log n?/audit.log") + fmt.Sprint(s.received())) {
		if strings.Contains(line, token) {
			t.Errorf("a secret is shown: %s", line)
		}
	}
}

func TestStaleStandby_givesOneMessageAndOneAtItsEnd(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 1, 1)
	s.run("docker node update --availability pause n2")
	s.service("--name db --label skep.standby=5s --mount src=data,dst=/data", "sleep")
	s.until("docker service ps db | grep 'Running.*Running'")
	s.run("docker node update --availability active n2")
	s.until("$SKEP volume ls | grep 'standby (.*old'")
	copies := "$(docker -H " + s.lab.Machines()[1].Host() + " info -f {{.DockerRootDir}})/skep-standby"
	s.in("n2", "mount -t tmpfs -o ro broken "+copies)
	s.await(time.Now().Add(70*time.Second), "Fault", ".*standby") // it is stale after two intervals and a minute
	s.in("n2", "umount -l "+copies)
	s.await(time.Now(), "Resolved", ".*standby")
	s.wantCounts(1, anything)
}

func TestLostMajority_isReportedByTheManagerThatIsLeft(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 3, 0)
	s.crash("n1", "n2")
	s.await(time.Now(), "Fault", ".*leader")
	time.Sleep(time.Minute)
	s.boot("n1", "n2")
	time.Sleep(silence)
	s.wantCounts(1, anything)
}

func TestMaintenance_givesNoMessage(t *testing.T) {
	longtest.Only(t)
	released := labtest.Released(t, "08d4fdfa")
	s := newSwarm(t, 3, 1)
	for _, version := range []string{"1h", "2h"} {
		s.run("echo 'services: {web: {image: \"" + image + "\", command: /bin/tiny sleep " + version +
			", deploy: {replicas: 4}}}' >compose.yaml && $SKEP deploy -p shop")
	}
	s.must(s.lab.Cut(t.Context(), "n2", "n4"))
	time.Sleep(10 * time.Second)
	s.must(s.lab.Reconnect(t.Context(), "n2", "n4"))
	s.until("$SKEP doctor")
	s.run("$SKEP drain n4 && docker node update --availability active n4")

	s.manager = "n2"
	for _, name := range []string{"n4", "n1"} { // a worker and the leader reboot
		s.in(name, "$SKEP drain --shutdown -H "+s.host(name))
		s.daemons[name].Stop(t)
		s.crash(name)
	}
	time.Sleep(5 * time.Minute)
	s.boot("n1", "n4")
	s.until("$SKEP doctor")

	for _, exe := range []string{released, s.exe} {
		for _, m := range s.lab.Machines() {
			s.daemons[m.Name].Stop(t)
			s.start(m.Name, exe)
			s.until("$SKEP doctor")
		}
		s.run("! docker secret inspect skep.private.notify | grep Data")
	}
	time.Sleep(silence)
	s.wantCounts(0, anything)
	s.run("$SKEP notify test webhook")
}

func TestFlappingNode_givesFewMessages(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 1, 1)
	for range 3 {
		s.must(s.lab.Cut(t.Context(), "n2"))
		time.Sleep(silence)
		s.must(s.lab.Reconnect(t.Context(), "n2"))
		time.Sleep(100 * time.Second)
	}
	if n := len(s.received()) - 1; n < 1 || n > 3 {
		t.Errorf("got %d messages besides the test", n)
	}
}
