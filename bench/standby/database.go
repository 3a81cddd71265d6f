package standby

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

const (
	mibPerScale = 15
	// address is that of the database, for clients on its machine.
	address = "postgres://nobody@127.0.0.1/postgres"
	// never is an interval that keeps a standby without rounds.
	never = 24 * time.Hour
)

// database is the service db in a lab, with its volume data.
type database struct {
	*options
	swarm *labswarm.Swarm
	home  *labswarm.Node
	bin   string // the directory of PostgreSQL's programs
}

// disk describes a loop device. The zero value stands for the lab's own file system.
type disk struct {
	fileSystem string
	directIO   bool
}

// withDatabase starts a lab with a filled database, calls use, and removes the lab.
func (o *options) withDatabase(ctx context.Context, d disk, use func(*database) error) error {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // fails only for an invalid pattern
	if len(found) == 0 {
		return errors.New("PostgreSQL is not installed; make setup-tests installs it")
	}
	cfg := labswarm.Config{Managers: 1, Workers: 2, Hello: true}
	return labswarm.Run(ctx, o.env, cfg, func(ctx context.Context, s *labswarm.Swarm) error {
		db := &database{options: o, swarm: s, home: s.Nodes[1], bin: filepath.Dir(found[len(found)-1])}
		if err := db.mount(ctx, db.home, d, "volumes"); err != nil {
			return err
		}
		if err := db.mount(ctx, s.Nodes[2], d, "skep-standby"); err != nil {
			return err
		}
		if err := db.start(ctx); err != nil {
			return err
		}
		return use(db)
	})
}

// mount mounts a new disk in the directory of an engine. The kernel frees its loop device with the machine.
func (db *database) mount(ctx context.Context, n *labswarm.Node, d disk, dir string) error {
	if d == (disk{}) {
		return nil
	}
	script := `truncate -s $3M $1.img; mkfs.$2 -q $1.img; mkdir -p $1; mount -o loop,noatime $1.img $1`
	if d.directIO {
		script += `; losetup --direct-io=on "$(findmnt -no SOURCE --mountpoint $1)"`
	}
	_, err := db.shell(ctx, n, script, dir, d.fileSystem, strconv.Itoa(4*db.mib+16<<10))
	return err
}

func (db *database) start(ctx context.Context) error {
	const prepare = `docker volume create data; install -d -o nobody volumes/data/_data/postgres`
	if _, err := db.shell(ctx, db.home, prepare); err != nil {
		return err
	}
	args := []string{
		"service", "create", "--detach", "--no-resolve-image", "--name", "db", "--network", "host", "--user", "65534",
		"--constraint", "node.role==worker", "--mount", "src=data,dst=/data", "--env", "PGDATA=/data/postgres",
	}
	for _, path := range []string{"/bin", "/usr", "/lib", "/lib64", "/etc/passwd"} {
		args = append(args, "--mount", "type=bind,ro,src="+path+",dst="+path)
	}
	const serve = `$0/initdb --no-locale --data-checksums; exec $0/postgres -k "" -h 127.0.0.1 -c shared_buffers=16MB`
	if _, err := db.swarm.Docker(ctx, append(args, labswarm.Image, "/bin/sh", "-ec", serve, db.bin)...); err != nil {
		return err
	}
	if err := scenario.Retry(ctx, db.checkpoint); err != nil {
		return err
	}
	if _, err := db.client(ctx, "pgbench", "-i", "-I", "dtGvp", "-s", strconv.Itoa(max(1, db.mib/mibPerScale))); err != nil {
		return err
	}
	return db.checkpoint(ctx)
}

// shell runs a script on a machine, in the directory of its engine.
func (db *database) shell(ctx context.Context, n *labswarm.Node, script string, args ...string) (string, error) {
	root := filepath.Join(db.swarm.Lab.Dir(), n.Name, "data")
	args = append([]string{"-eo", "pipefail", "-c", `cd "$0"; ` + script, root}, args...)
	return process.Run(db.swarm.Lab.Command(ctx, n.Name, "bash", args...))
}

// scan runs a script on the home, and parses the numbers that it prints.
func (db *database) scan(ctx context.Context, script string, numbers ...any) error {
	out, err := db.shell(ctx, db.home, script)
	if err != nil {
		return err
	}
	if _, err := fmt.Sscan(out, numbers...); err != nil {
		return fmt.Errorf("parse %q, the output of %s: %w", out, script, err)
	}
	return nil
}

func (db *database) client(ctx context.Context, program string, args ...string) (string, error) {
	return process.Run(db.swarm.Lab.Command(ctx, db.home.Name, filepath.Join(db.bin, program), append(args, address)...))
}

func (db *database) checkpoint(ctx context.Context) error {
	_, err := db.client(ctx, "psql", "-Xc", "checkpoint")
	return err
}

// startLoad sends some transactions a second. It skips those that a freeze has delayed by more than a second.
func (db *database) startLoad(rate int) (*process.Process, error) {
	return db.swarm.StartDaemon(db.home.Name, db.bin+"/pgbench", "-n", "-c4", "-T86400", "-L1000", "-R", strconv.Itoa(rate), address)
}

// awaitTransaction waits until the IDs of transactions have reached id, and returns the newest.
func (db *database) awaitTransaction(ctx context.Context, id int) (newest int, err error) {
	err = scenario.Poll(ctx, 250*time.Millisecond, time.Hour, func(ctx context.Context) error {
		out, err := db.client(ctx, "psql", "-XAtc", "select pg_snapshot_xmax(pg_current_snapshot())")
		if err != nil {
			return err
		}
		newest, err = strconv.Atoi(out)
		if err != nil {
			return err
		}
		if newest < id {
			return fmt.Errorf("the newest transaction is %d, want %d", newest, id)
		}
		return nil
	})
	return newest, err
}

func (db *database) setInterval(ctx context.Context, interval time.Duration) error {
	_, err := db.swarm.Docker(ctx, "service", "update", "-d", "--no-resolve-image", "--label-add", "skep.standby="+interval.String(), "db")
	return err
}

// awaitRound returns the standby, once it is from a round that began after some time. It prints any problems meanwhile.
func (db *database) awaitRound(ctx context.Context, after time.Time) (standby volumestatus.Standby, err error) {
	err = scenario.Poll(ctx, 200*time.Millisecond, 20*time.Minute, func(context.Context) error {
		var list []struct{ Standby volumestatus.Standby }
		if err := labtest.Get(db.swarm.Manager().DaemonHost(), volumestatus.Path+"?size=false", &list); err != nil {
			return err
		}
		for _, v := range list { // there is only one
			if v.Standby.Problem != "" && v.Standby.Problem != standby.Problem {
				fmt.Println("The standby has a problem:", v.Standby.Problem)
			}
			standby = v.Standby
		}
		if !standby.Time.After(after) {
			return errors.New("the standby was not renewed")
		}
		return nil
	})
	return standby, err
}

// age creates the standby, and renews it many times under load.
func (db *database) age(ctx context.Context) error {
	if err := db.setInterval(ctx, time.Second); err != nil {
		return err
	}
	last, err := db.awaitRound(ctx, time.Time{})
	if err != nil {
		return err
	}
	load, err := db.startLoad(500)
	if err != nil {
		return err
	}
	defer load.Stop()
	for range db.ageing {
		if last, err = db.awaitRound(ctx, last.Time); err != nil {
			return err
		}
	}
	return db.setInterval(ctx, never)
}
