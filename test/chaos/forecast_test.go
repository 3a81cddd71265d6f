//go:build linux

package chaos_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

// diskFaults are scripts that break the ext4 at /srv/disk while its machine lives on.
func diskFaults() []string {
	return []string{
		`echo test >/sys/fs/ext4/$(basename $(findmnt -no SOURCE /srv/disk))/trigger_fs_error`, // it turns read-only
		`mount -o remount,abort /srv/disk`,
	}
}

// rack is three managers, each with a disk at /srv/disk.
type rack struct{ *shellswarm.Swarm }

// TestForecast_comesTrue breaks a disk, and then cuts the power of a machine. Each stack must do what skep has said before.
func TestForecast_comesTrue(t *testing.T) {
	labtest.Skip(t)
	random := rand.New(rand.NewPCG(*seed, 0))
	cfg := lab.Config{Images: []string{programs.TinyImage(t, "tiny:1")}, DockerdFlags: labtest.NoFirewall()}
	r := rack{shellswarm.New(t, cfg, 3)}
	for _, m := range r.Lab.Machines() {
		r.mountNewDisk(m.Name)
	}
	r.Form(3)
	const protected = "x-skep: {standby: 2s, failover: auto}"
	shop := map[string]string{"db": `image: "tiny:1", volumes: ["/srv/disk/shop:/data"]`}
	r.deploy("shop", protected, shop)
	home := r.awaitProtected("/srv/disk/shop")
	r.outlastHarmlessFaults(home)

	fault := oneOf(random, diskFaults()...)
	t.Logf("the disk of %s breaks: %s", home, fault)
	r.checkForecast(home, map[string]forecast.Outcome{"shop": forecast.Returns}, func() { r.In(home, fault) })
	r.Until("$SKEP doctor | grep 'could not write to its disk'")
	r.Eventually(func() error {
		_, err := r.Try(home, "umount /srv/disk")
		return err
	})
	r.mountNewDisk(home)
	home = r.awaitProtected("/srv/disk/shop")

	t.Logf("%s builds an image, gets two more stacks, and loses its power", home)
	r.In(home, `printf 'FROM tiny:1\nLABEL built=here\n' | DOCKER_BUILDKIT=0 docker -H `+r.engineOf(home)+` build -q -t web:1 -`)
	others := "$(docker node ls --format '{{.Hostname}}' | grep -vx " + home + ")"
	r.Run("for n in " + others + "; do docker node update --availability pause $n; done")
	shop["web"] = `image: "web:1"`
	r.deploy("shop", protected, shop)
	withVolume := `image: "tiny:1", volumes: ["data:/data"]`
	r.deploy("blog", "volumes: {data: }", map[string]string{"db": withVolume})
	r.deploy("wiki", protected+"\nvolumes: {data: }", map[string]string{
		"db": withVolume, "proxy": `image: "tiny:1", deploy: {placement: {constraints: [node.hostname==` + home + `]}}`,
	})
	r.Run("for n in " + others + "; do docker node update --availability active $n; done")
	r.awaitProtected("/srv/disk/shop")
	r.Until("$SKEP doctor | tr -s '\n ' ' ' | grep 'stack wiki stays down if " + home + " dies: no other node can run wiki_proxy'")
	want := map[string]forecast.Outcome{"shop": forecast.Returns, "blog": forecast.StaysDown, "wiki": forecast.StaysDown}
	r.checkForecast(home, want, func() { r.Crash(home) })
}

// outlastHarmlessFaults saturates the disk of the home while it loses a fifth of its packets, and then restarts its engine. The
// shop must stay there.
func (r rack) outlastHarmlessFaults(home string) {
	r.T.Helper()
	rounds := 1
	if longtest.Enabled() {
		rounds = 15
	}
	r.In(home, `nft 'table inet loss { chain in { type filter hook prerouting priority -400;
		iifname eth0 numgen random mod 100 < 20 drop; }; }'`)
	for range rounds {
		r.In(home, `for i in 1 2 3 4; do
			timeout 20 sh -c "while dd if=/dev/zero of=/srv/disk/load$i bs=1M count=8 oflag=direct,sync; do :; done" 2>/dev/null &
		done; wait`)
	}
	r.In(home, "rm /srv/disk/load? && nft delete table inet loss")
	r.Must(r.Lab.Upgrade(r.T.Context(), home))
	r.Until("docker -H " + r.engineOf(home) + " ps | grep shop_db")
	if now := r.awaitProtected("/srv/disk/shop"); now != home {
		r.T.Fatalf("harmless faults have sent the shop from %s to %s", home, now)
	}
}

func (r rack) mountNewDisk(machine string) {
	r.T.Helper()
	r.In(machine, fmt.Sprintf(`rm -f %[1]s.img && truncate -s 64M %[1]s.img && mkfs.ext4 -q %[1]s.img &&
		mkdir -p /srv/disk && mount -o loop,errors=remount-ro %[1]s.img /srv/disk`, machine))
}

func (r rack) engineOf(name string) string {
	i := slices.IndexFunc(r.Lab.Machines(), func(m lab.Machine) bool { return m.Name == name })
	return r.Lab.Machines()[i].Host()
}

// deploy deploys a stack. head has the other keys of its file, and services has the keys of each service.
func (r rack) deploy(stack, head string, services map[string]string) {
	r.T.Helper()
	file := head + "\nservices:\n"
	for name, keys := range services {
		file += fmt.Sprintf("  %s: {%s, pull_policy: never, command: [tiny, sleep], network_mode: bridge}\n", name, keys)
	}
	r.Must(os.WriteFile(filepath.Join(r.Dir, stack+".yaml"), []byte(file), 0o600))
	r.T.Log(r.Run("$SKEP deploy --yes -f " + stack + ".yaml " + stack))
}

func (r rack) volumes() (all []volumestatus.Volume, err error) {
	err = labtest.Get(r.Host(r.Manager), volumestatus.Path+"?size=false", &all)
	return all, err
}

// awaitProtected waits until some data would fail over, and returns its home. Further commands go to another manager.
func (r rack) awaitProtected(name string) (home string) {
	r.T.Helper()
	r.Eventually(func() error {
		all, err := r.volumes()
		i := slices.IndexFunc(all, func(v volumestatus.Volume) bool { return v.Name == name && v.Standby.HasCopy() && v.Standby.FailsOver })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("%s would not fail over:\n%s", name, r.Run("$SKEP volume ls --no-size")))
		}
		home = all[i].Current.Node.Hostname
		r.Manager = all[i].Standby.Node.Hostname
		return nil
	})
	return home
}

// checkForecast checks the answers for the loss of a machine, causes a fault there, and compares them with what happens.
func (r rack) checkForecast(victim string, want map[string]forecast.Outcome, fault func()) {
	r.T.Helper()
	all, err := r.volumes()
	r.Must(err)
	id := strings.TrimSpace(r.Run("docker node inspect --format '{{.ID}}' " + victim))
	answers := map[string]forecast.Loss{}
	for _, v := range all {
		if v.Forecast != nil {
			answers[v.Stack] = v.Forecast.Without(id)
		}
	}
	for stack, outcome := range want {
		if answers[stack].Outcome != outcome {
			r.T.Fatalf("the stack %s %s, want %s", stack, answers[stack].Text(), outcome)
		}
	}
	began := time.Now()
	fault()
	for stack, answer := range answers {
		if answer.Outcome != forecast.Returns {
			continue
		}
		r.Eventually(func() error { return r.checkRunsWithout(stack, victim) })
		took := time.Since(began)
		r.T.Logf("the stack %s %s, and was back after %.1f s", stack, answer.Text(), took.Seconds())
		// The limit only detects hangs, because other tests share the machine. The simulation checks the outage exactly.
		if took > 2*answer.Outage {
			r.T.Error("that is too late")
		}
	}
	for stack, answer := range answers {
		if answer.Outcome == forecast.StaysDown && r.checkRunsWithout(stack, victim) == nil {
			r.T.Errorf("the stack %s %s, and it runs", stack, answer.Text())
		}
	}
}

// checkRunsWithout returns nil if each service of a stack has a running container on another machine than one.
func (r rack) checkRunsWithout(stack, victim string) error {
	services, err := r.Try(lab.Hub, "docker stack services --format '{{.Name}}' "+stack)
	if err != nil {
		return err
	}
	var containers string
	for _, m := range r.Lab.Machines() {
		if m.Name != victim {
			containers += r.Run("docker -H " + m.Host() + " ps --format '{{.Names}}'")
		}
	}
	for _, name := range strings.Fields(services) {
		if !strings.Contains(containers, name+".") {
			return fmt.Errorf("%s does not run:\n%s", name, r.Run("docker stack ps --no-trunc "+stack))
		}
	}
	return nil
}
