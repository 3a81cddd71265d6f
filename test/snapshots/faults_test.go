//go:build linux

package snapshots_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/shellswarm"
)

func survivesKilledRestore(s *swarm) {
	s.deployShop("3", "SIGNAL=SIGWINCH") // the task ignores it, so the restore waits
	s.write("shop", "unsaved", "named", "anonymous", "path")
	s.interrupt("n1", "restore -y shop", "docker service inspect -f {{.Spec.Labels}} shop_web | grep skep-deploy.held")
	s.Start("n1", s.Exe)
	s.awaitNodes()
	s.want(s.Run("! docker service update -d --label-rm skep-deploy.held shop_web"), "is being restored")
	s.refused("n2", "create shop") // it would have the data of one release and the services of another

	// The next leader finishes the restore by itself.
	s.In("n2", "unset DOCKER_HOST; docker kill $(docker ps -q -f name=shop_web)")
	s.Until(tiny("shop", "env | grep RELEASE=1"))
	s.wantShop("shop", "1")
	s.want(s.olderRows(), "named-unsaved", "anonymous-unsaved", "path-unsaved")
}

func reportsDownHome(s *swarm) {
	s.Run("$SKEP notify add http://" + s.hub + "/hook")
	before := s.listed()
	s.Crash("n3")
	s.Until("docker node ls | grep n3.*Down")
	s.want(s.refused("n2", "setup --keep last=1"), "retention changes", "add --yes")
	s.snapshot("n2", "setup --schedule '@every 20s' --keep last=1 --yes")
	o := s.awaitOverview(func(o snapshot.Overview) bool { return !o.Upkeep.Time.IsZero() && o.Stacks["blog"].Error != "" })
	s.snapshot("n1", "setup "+rarely)
	s.wantNo(o.Upkeep.Error+o.Swarm.Error+o.Stacks["shop"].Error, ".")
	s.want(o.Stacks["blog"].Error, "n3")

	const fault = "The snapshot of stack blog has failed"
	s.want(s.record("! $SKEP doctor"), fault)
	s.Eventually(func() error {
		return shellswarm.Check(regexp.MustCompile("Fault: .*"+fault).MatchString(s.received()), s.received())
	})
	s.wantListed("blog", before["blog"][len(before["blog"])-1:])
	if after := s.listed()["shop"]; len(after) == 0 || slices.Contains(before["shop"], after[0]) {
		s.T.Errorf("the shop had the snapshots %v and has %v, want only new ones", before["shop"], after)
	}
	s.Boot("n3")
	s.awaitNodes("blog")
}

func survivesKilledUpload(s *swarm) {
	leader := strings.TrimSpace(s.Until("docker node ls | grep Leader | grep -ow 'n[123]'"))
	stack := "shop"
	home := s.Lab.Machines()[1]
	if leader == home.Name {
		stack = "blog"
		home = s.Lab.Machines()[2]
	}
	s.grow(stack)
	before := s.listed()[stack]
	// The data stalls on its way to the leader, so restic has only a part when its input ends.
	s.In(leader, `nft 'table inet stall { chain in { type filter hook input priority 0
		ip saddr `+home.Addr.String()+` quota over 24 mbytes counter drop; }; }'`)
	s.interrupt(leader, "create "+stack, "nft list table inet stall | grep 'packets [1-9]' && grep -sqx restic /proc/*/comm")
	s.In(leader, "nft delete table inet stall && while grep -sqx restic /proc/*/comm; do sleep 1; done")
	s.Start(leader, s.Exe)
	s.awaitNodes(stack)
	s.wantListed(stack, before)
	s.snapshot(home.Name, "create "+stack)
}

func TestFullRepository_listsNothingNewAndRecovers(t *testing.T) {
	longtest.Only(t)
	s := newProduction(t, sftp(t, debianRestic(t)))
	s.snapshot("n1", "setup $LOGIN sftp:root@"+s.hub+":/run/repository "+rarely)
	before := s.listed()["shop"]
	s.grow("shop")
	filler := fmt.Sprintf("/proc/%d/root/run/filler", s.server.Proc().Pid)
	s.Run("fallocate -l 50M " + filler)
	s.want(s.refused("n2", "create shop"), "space|full")

	s.Run("! head -c 64M /dev/zero >>" + filler) // not even a lock fits
	s.wantListed("shop", before)
	s.snapshot("n3", "restore -y shop")
	s.wantShop("shop", "1")
	s.Run("rm " + filler)
	s.snapshot("n1", "create")
}

func TestLockOfKilledRestic_goesOnceItIsStale(t *testing.T) {
	longtest.Only(t)
	s := newProduction(t, sftp(t, debianRestic(t)))
	s.snapshot("n1", "setup $LOGIN $REPO "+rarely)
	// This command takes an exclusive lock, and then waits for the new password.
	s.In("n1", `mkfifo never; bin/restic --no-cache key passwd --new-password-file never &
		until ls $RESTIC_REPOSITORY/locks | grep -xE '[0-9a-f]{64}'; do sleep 1; done; kill -9 $!; wait`)
	s.want(s.refused("n2", "create shop"), "locked")
	s.snapshot("n3", "restore -y shop")
	// For restic, the lock is stale at once on its own machine, and on others after 30 minutes.
	s.snapshot("n1", "create shop")
	s.wantNo(s.Run("ls $RESTIC_REPOSITORY/locks"), ".")
}

func TestSavedState_opensWithSkepRestore(t *testing.T) {
	longtest.Only(t)
	s := newProduction(t, sftp(t, debianRestic(t)))
	s.snapshot("n2", "setup $LOGIN $REPO "+rarely)
	s.Crash("n1", "n2", "n3")
	s.Run("rm -r n1 && $RESTIC dump --path /swarm.tar latest swarm.tar | tar x")
	s.Must(s.Lab.Start(t.Context(), "n1"))
	s.In("n1", "$SKEP restore --state-dir $PWD/n1 --key-file swarm.key swarm.backup --advertise-addr 10.99.0.11")
	s.Start("n1", s.Exe)
	s.want(s.Until("docker service ls"), "shop_web", "blog_web")
	s.want(s.snapshot("n1", "ls"), "shop", "blog")
}
