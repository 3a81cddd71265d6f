//go:build linux

package notify_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/shellswarm"
)

// anything is a pattern for all causes.
const anything = ""

func TestFaults_giveOneMessageEachAndOneAtTheirEnd(t *testing.T) {
	s := newSwarm(t, 3, 1)
	s.Manager = "n2"
	shown, err := s.Try(lab.Hub, "$SKEP notify add "+mailURL("smtp", "wrong-"+token))
	if err == nil || !strings.Contains(shown, "535") {
		t.Errorf("with a wrong password: %s", shown)
	}
	shown += s.Run("! $SKEP notify rm http://" + hub + "/hook/" + token)
	s.Run("$SKEP notify add --heartbeat http://" + hub + "/heartbeat/" + token + " && $SKEP notify test heartbeat")
	s.Run("$SKEP notify add http://" + hub + "/late/" + token)
	s.fails.Store(true)

	night := time.Now().UTC().Add(25 * time.Second).Truncate(time.Minute).Add(time.Minute)
	s.service(fmt.Sprintf("--name nightly --constraint node.hostname==n2 --mode replicated-job --restart-condition none "+
		"--label 'skep.schedule=%d %d * * * zone=UTC'", night.Minute(), night.Hour()), token)
	began := time.Now()
	s.service("--name loop --constraint node.hostname==n2 --restart-delay 15s", token)
	s.In("n3", "fallocate -l 95M /run/skep/filler")
	s.Crash("n1", "n4")
	causes := []string{".*nightly", ".*loop", "The disk with /run/skep on n3", "Node n1 ", "Node n4 "}
	s.await(began, "Fault", causes[1:]...)
	s.Until("$SKEP doctor | grep 'receiver webhook-2 fails: the server answers 503'")
	shown += s.Run("$SKEP notify ls; $SKEP notify ls --json; $SKEP doctor; docker secret ls")
	s.fails.Store(false)
	s.Boot("n1", "n4")
	s.await(night, "Fault", causes[0])

	s.Run("docker service rm loop nightly")
	s.In("n3", "rm /run/skep/filler")
	s.await(time.Now(), "Resolved", causes...)
	s.wantCounts(1, causes...)
	if longtest.Enabled() { // a busy machine may have further faults
		s.wantCounts(len(causes), anything)
	}
	s.Eventually(func() error {
		return shellswarm.Check(int(s.late.Load()) == len(s.received()), "the receiver that failed lacks messages")
	})
	if n := s.heartbeats.Load(); n < 6 {
		t.Errorf("got %d heartbeats", n)
	}
	for line := range strings.Lines(shown + s.Run("cat n?.log n?/audit.log") + fmt.Sprint(s.received())) {
		if strings.Contains(line, token) {
			t.Errorf("a secret is shown: %s", line)
		}
	}
}

func TestStaleStandby_givesOneMessageAndOneAtItsEnd(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 1, 1)
	s.Run("docker node update --availability pause n2")
	s.service("--name db --label skep.standby=5s --mount src=data,dst=/data", "sleep")
	s.Until("docker service ps db | grep 'Running.*Running'")
	s.Run("docker node update --availability active n2")
	s.Until("$SKEP volume ls | grep 'standby (.*old'")
	copies := "$(docker -H " + s.Lab.Machines()[1].Host() + " info -f {{.DockerRootDir}})/skep-standby"
	s.In("n2", "mount -t tmpfs -o ro broken "+copies)
	s.await(time.Now().Add(70*time.Second), "Fault", ".*standby") // it is stale after two intervals and a minute
	s.In("n2", "umount -l "+copies)
	s.await(time.Now(), "Resolved", ".*standby")
	s.wantCounts(1, anything)
}

func TestLostMajority_isReportedByTheManagerThatIsLeft(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 3, 0)
	s.Crash("n1", "n2")
	s.await(time.Now(), "Fault", ".*leader")
	time.Sleep(time.Minute)
	s.Boot("n1", "n2")
	time.Sleep(silence)
	s.wantCounts(1, anything)
}

func TestMaintenance_givesNoMessage(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 3, 1)
	for _, version := range []string{"1h", "2h"} {
		s.Run("echo 'services: {web: {image: \"" + image + "\", command: /bin/tiny sleep " + version +
			", deploy: {replicas: 4}}}' >compose.yaml && $SKEP deploy -p shop")
	}
	s.Must(s.Lab.Cut(t.Context(), "n2", "n4"))
	time.Sleep(10 * time.Second)
	s.Must(s.Lab.Reconnect(t.Context(), "n2", "n4"))
	s.Until("$SKEP doctor")
	s.Run("$SKEP drain n4 && docker node update --availability active n4")

	s.Manager = "n2"
	for _, name := range []string{"n4", "n1"} { // a worker and the leader reboot
		s.In(name, "$SKEP drain --shutdown -H "+s.Host(name))
		s.Daemons[name].Stop(t)
		s.Crash(name)
	}
	time.Sleep(5 * time.Minute)
	s.Boot("n1", "n4")
	s.Until("$SKEP doctor")

	for _, m := range s.Lab.Machines() { // as in an upgrade
		s.Daemons[m.Name].Stop(t)
		s.Start(m.Name, s.Exe)
		s.Until("$SKEP doctor")
	}
	time.Sleep(silence)
	s.wantCounts(0, anything)
	s.Run("$SKEP notify test webhook")
}

func TestFlappingNode_givesFewMessages(t *testing.T) {
	longtest.Only(t)
	s := newSwarm(t, 1, 1)
	for range 3 {
		s.Must(s.Lab.Cut(t.Context(), "n2"))
		time.Sleep(silence)
		s.Must(s.Lab.Reconnect(t.Context(), "n2"))
		time.Sleep(100 * time.Second)
	}
	if n := len(s.received()) - 1; n < 1 || n > 3 {
		t.Errorf("got %d messages besides the test", n)
	}
}
