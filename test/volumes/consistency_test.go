//go:build linux

package volumes_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/programs"
)

// writersScript runs PostgreSQL with its log in a second volume, and SQLite in WAL mode. Each inserts numbered rows and
// rewrites earlier ones. After each commit, it adds the number to a file outside the volumes.
const writersScript = `#!/bin/sh
set -e
install -d -o 70 -g 70 -m 700 /data/postgres /wal/log
as_postgres="chroot --userspec=70:70 --groups=70 /"
$as_postgres BIN/initdb --no-sync --no-locale --auth=trust --wal-segsize=1 --data-checksums -X /wal/log /data/postgres
$as_postgres BIN/postgres -D /data/postgres -k "" -h 127.0.0.1 -c shared_buffers=1MB -c min_wal_size=2 -c max_wal_size=2 &
statements() {
	echo "create table numbers (n int primary key, filler text);"
	n=1
	while :; do
		echo "begin; insert into numbers values ($n, '$n'); update numbers set filler = '$n' where n % 50 = $n % 50; commit;"
		echo "select $n;"
		[ $((n % 4)) != 0 ] || sleep 0.05
		n=$((n + 1))
	done
}
psql="BIN/psql -XAtq -h 127.0.0.1 -U postgres"
until $psql -c ''; do sleep 0.2; done
statements | $psql >/postgres &
statements | sqlite3 -cmd 'pragma journal_mode=wal; pragma wal_autocheckpoint=50' /data/sqlite.db >/sqlite
`

// TestCopies_areConsistent checks 50 exports and standby rounds of two busy databases, on each of two file systems.
func TestCopies_areConsistent(t *testing.T) {
	t.Parallel()
	files := programs.PostgresFiles(t, labtest.Program(t, "sqlite3"), "/bin/sleep")
	files["start"] = []byte(strings.ReplaceAll(writersScript, "BIN", programs.PostgresDir(t)))
	s := newSwarm(t, "worker")
	s.docker(t, "swarm", "update", "--dispatcher-heartbeat", "30s")
	must(t, s.lab.Load(t.Context(), labtest.ImageTar(t, postgresImage, files)))
	for kind, nodes := range map[string][2]*node{"ext4": {s.n2, s.n3}, "xfs": {s.n3, s.n1}} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s.run(t, nodes[0], "mount", "-o", "loop", labtest.DiskImage(t, kind, s.dir), nodes[0].dataRoot+"/volumes")
			s.testCopies(t, kind, nodes[0], nodes[1])
		})
	}
}

func (s *swarm) testCopies(t *testing.T, name string, home, standby *node) {
	t.Helper()
	s.docker(t, createArgs(name, name, "--mount", "src="+name+"-wal,dst=/wal", "--env", "TZ=GMT",
		"--constraint", "node.hostname=="+home.Name, postgresImage, "/start")...)
	task := s.running(t, name+".1")
	s.update(t, name, "--constraint-rm", "node.hostname=="+home.Name, "--label-add", "skep.standby=1s")
	root := "/proc/" + s.dockerAt(t, home.Host(), "inspect", "--format", "{{.State.Pid}}", task.Name) + "/root/"
	var acknowledged [2]int
	for range 25 {
		eventually(t, func() error {
			out, _ := s.lab.Command(t.Context(), home.Name, "tail", "-qn1", root+"postgres", root+"sqlite").CombinedOutput()
			var now [2]int
			if _, _ = fmt.Sscan(string(out), &now[0], &now[1]); now[0] <= acknowledged[0] || now[1] <= acknowledged[1] {
				return fmt.Errorf("the databases take no rows after %v: %s", acknowledged, out)
			}
			acknowledged = now
			return nil
		})
		began := time.Now()
		checkDatabases(t, acknowledged, func(dir string) {
			s.shell(t, dir, `skep volume export $1 $1-wal | tar -x && mv $1 data && mv $1-wal wal`, name)
		})
		s.waitForStandby(t, name, standby, began)
		checkDatabases(t, acknowledged, func(dir string) {
			// The next round must not exchange the copy while it is read.
			s.stopped(t, standby, func() {
				s.shell(t, dir, `cp -a $1/*/current/0/tree data && cp -a $1/*/current/1/tree wal`, standby.standbys())
			})
		})
	}
	if now := s.running(t, name+".1"); now.Name != task.Name {
		t.Errorf("%s has replaced %s", now.Name, task.Name)
	}
	t.Logf("PostgreSQL and SQLite have acknowledged %v rows\n%s", acknowledged, s.skepVolume(t, "ls"))
	s.docker(t, "service", "rm", name)
}

// checksScript recovers both databases, runs their own checks, and prints the count and the highest of their numbers.
const checksScript = `chmod 755 . && ln -sfn "$PWD/wal/log" data/postgres/pg_wal && rm data/postgres/postmaster.pid
chown -R nobody data wal
setpriv --reuid nobody $1/postgres --single -F -D data/postgres -c exit_on_error=on postgres >out <<'END'
create extension amcheck
select bt_index_parent_check('numbers_pkey', true)
select count(*) || ' ' || max(n) as result from numbers where not exists (select from verify_heapam('numbers'))
END
$1/pg_checksums --check data/postgres >&2
sed -n 's/.*result = "\(.*\)".*/\1/p' out
test "$(sqlite3 data/sqlite.db 'pragma integrity_check')" = ok
sqlite3 -separator ' ' data/sqlite.db 'select count(*), max(n) from numbers'`

// checkDatabases checks the copy that fetch puts into the directories data and wal.
func checkDatabases(t *testing.T, acknowledged [2]int, fetch func(dir string)) {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "skep-copy") //nolint:usetesting // another user reads it, and it needs no disk
	must(t, err)
	defer func() { must(t, os.RemoveAll(dir)) }()
	fetch(dir)
	out := shell(t, dir, nil, checksScript, programs.PostgresDir(t))
	var count, highest [2]int
	_, err = fmt.Sscan(out, &count[0], &highest[0], &count[1], &highest[1])
	if err != nil || count != highest || count[0] < acknowledged[0] || count[1] < acknowledged[1] {
		t.Fatalf("the copy has %v rows up to %v, but %v were acknowledged: %v", count, highest, acknowledged, err)
	}
}

// shell runs a script in which skep and docker talk to the manager, and returns its standard output.
func (s *swarm) shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	env := []string{"DOCKER_HOST=" + s.manager.api}
	return shell(t, dir, env, "skep() { "+strconv.Quote(s.exe)+` "$@"; }`+"\n"+script, args...)
}

func shell(t *testing.T, dir string, env []string, script string, args ...string) string {
	t.Helper()
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-eo", "pipefail", "-c", script, "script"}, args...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\n%v\n%s%s", script, err, out, &messages)
	}
	return string(out)
}

func (n *node) standbys() string { return filepath.Join(n.dataRoot, "skep-standby") }

// waitForStandby waits until a node has a standby with all that was written before some time.
func (s *swarm) waitForStandby(t *testing.T, volume string, on *node, after time.Time) *volumestatus.Standby {
	t.Helper()
	var v volumestatus.Volume
	eventually(t, func() (err error) {
		v, err = s.volume(volume)
		if err == nil && (v.Standby == nil || v.Standby.Time.Before(after) || v.Standby.Node.Hostname != on.Name) {
			err = fmt.Errorf("the standby of %s is %+v", volume, v.Standby)
		}
		return err
	})
	return v.Standby
}
