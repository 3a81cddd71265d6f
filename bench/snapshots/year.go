package snapshots

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// NewYear defines the flags of the scenario with a year of snapshots on a distant SFTP server, and returns the scenario.
//
// The stacks are saved once. restic then copies those snapshots to the times that the default retention keeps, which needs
// its release 0.17. So the repository has as many snapshots as after a year, but little data.
func NewYear(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	var stacks int
	scenario.CountVar(flags, &stacks, "stacks", 30, "number of stacks")
	delay := flags.Duration("delay", 50*time.Millisecond, "round trip time to the server")
	env.SkepFlag(flags)
	return func(ctx context.Context) error {
		return labswarm.Run(ctx, env, labswarm.Config{Managers: 1, Hello: true}, func(ctx context.Context, s *labswarm.Swarm) error {
			hub := netip.PrefixFrom(s.Nodes[0].Addr, 24).Masked().Addr().Next()
			link, err := startLink(ctx, s.Lab, hub, *delay)
			if err != nil {
				return err
			}
			defer link.close()
			y := &year{trial: trial{env: env, swarm: s, home: s.Nodes[0]}, hub: hub, link: link}
			return y.run(ctx, stacks)
		})
	}
}

type year struct {
	trial
	hub  netip.Addr
	link *link
}

const sshd = `ssh-keygen -qt ed25519 -N '' -f key; ssh-keygen -qt ed25519 -N '' -f host-key
	mount -t tmpfs run /run; mkdir -m 755 /run/sshd
	exec /usr/sbin/sshd -D -f /dev/null -h "$PWD/host-key" -o PidFile=none -o StrictModes=no -o PasswordAuthentication=no \
		-o "AuthorizedKeysFile=$PWD/key.pub" -o 'Subsystem=sftp internal-sftp' -o ForceCommand=internal-sftp`

func (y *year) run(ctx context.Context, stacks int) error {
	// The hub has the host's files, so the server gets a /run of its own.
	if _, err := y.swarm.StartDaemon(lab.Hub, "env", "-C", y.env.Dir, "unshare", "--mount", "sh", "-ec", sshd); err != nil {
		return err
	}
	y.fill(ctx, stacks)
	address := fmt.Sprintf(`"sftp://root@%s:%d/$PWD/repository"`, y.hub, linkPort)
	y.shell(ctx, `"$SKEP" snapshot setup --ssh-key key `+address)
	files := y.shell(ctx, `ls repository/snapshots | wc -l`)

	y.shell(ctx, `sleep 31`) // ssh closes the shared connection
	before := y.link.connections.Load()
	saving, night := y.night(ctx)
	connections := y.link.connections.Load() - before

	ssh := fmt.Sprintf("ssh -i key -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null -p %d root@%s -s sftp", linkPort, y.hub)
	y.shell(ctx, `rm -r cache `+filepath.Join(y.home.StateDir, "restic-cache"))
	alone := y.seconds(ctx, `restic -r `+address+` -o 'sftp.command=`+ssh+`' snapshots --json --no-lock >/dev/null`)
	list := y.seconds(ctx, `"$SKEP" snapshot ls --ssh-key key --from `+address+` >/dev/null`)
	if y.err != nil {
		return y.err
	}
	table := figures.NewTable(os.Stdout, strings.TrimSpace(files)+" snapshots of restic", "skep", "restic alone", "ratio", "goal")
	table.Rowf("first list on a new machine | %.1f s | %.1f s | %.2f | at most 1.5", list, alone, list/alone)
	table.Rowf("a night without changes | %.0f s | | | below 300 s", night.Seconds())
	table.Rowf("of that, until all stacks are saved | %.0f s | | |", saving.Seconds())
	table.Rowf("connections in that night | %d | | |", connections)
	return nil
}

// fill deploys the stacks, and gives a local repository their snapshots of a year.
func (y *year) fill(ctx context.Context, stacks int) {
	for i := range stacks {
		y.shell(ctx, fmt.Sprintf(`docker service create -d --no-resolve-image --name s%d_db --label com.docker.stack.namespace=s%[1]d \
			--mount src=s%[1]d_data,dst=/data %s %s`, i, labswarm.Image, labswarm.Program))
	}
	if y.err == nil {
		y.err = y.swarm.AwaitTasks(ctx, stacks)
	}
	y.shell(ctx, `for data in "${DATA%/shop_data/*}"/s*_data/_data; do head -c 1M /dev/urandom >"$data/table"; done
		"$SKEP" snapshot setup "$PWD/repository"
		restic -r repository snapshots | grep -v /image- | grep -oE '^[0-9a-f]{8}' >first`) // all snapshots of a stack share its image
	for days := 1; days < 365; days = nextAge(days) {
		at := time.Now().AddDate(0, 0, -days).Format(time.DateTime)
		y.shell(ctx, `restic -r repository -q rewrite --new-time '`+at+`' $(cat first)`)
	}
}

// nextAge returns the age in days of the next older snapshot that the default retention keeps.
func nextAge(days int) int {
	switch {
	case days < 14:
		return days + 1
	case days < 56:
		return days + 7
	}
	return days + 30
}

// night lets the schedule come once. It returns the time until all stacks are saved, and until the upkeep has ended.
func (y *year) night(ctx context.Context) (saving, whole time.Duration) {
	due := time.Now().UTC().Add(70 * time.Second).Truncate(time.Minute)
	y.shell(ctx, fmt.Sprintf(`"$SKEP" snapshot setup --schedule '%d %d * * *'`, due.Minute(), due.Hour()))
	for y.err == nil {
		var o snapshot.Overview
		text := y.shell(ctx, `curl -sf --unix-socket "${DOCKER_HOST#unix://}" http://skep`+snapshot.Path)
		if y.err == nil {
			y.err = json.Unmarshal([]byte(text), &o)
		}
		isSaved := true
		for stack, status := range o.Stacks {
			isSaved = isSaved && status.Time.After(due)
			saving = max(saving, status.Tried.Sub(due))
			if status.Error != "" {
				y.err = fmt.Errorf("stack %s: %s", stack, status.Error)
			}
		}
		if o.Upkeep.Error != "" {
			y.err = fmt.Errorf("the upkeep: %s", o.Upkeep.Error)
		}
		if isSaved && o.Upkeep.Tried.After(due) {
			return saving, max(saving, o.Upkeep.Tried.Sub(due))
		}
		if y.err == nil {
			y.err = backoff.Sleep(ctx, 5*time.Second)
		}
	}
	return 0, 0
}
