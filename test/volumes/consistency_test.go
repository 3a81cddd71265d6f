//go:build linux

package volumes_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
)

// writersScript runs PostgreSQL with its log in a second volume, SQLite in WAL mode with mmap, and MariaDB with direct
// I/O. Each inserts numbered rows and rewrites earlier ones. After each commit, it adds the number to a file outside the
// volumes.
const writersScript = `#!/bin/sh
set -e
install -d -o 70 -g 70 -m 700 /data/postgres /wal/log
as_postgres="chroot --userspec=70:70 --groups=70 /"
$as_postgres BIN/initdb --no-sync --no-locale --auth=trust --wal-segsize=1 --data-checksums -X /wal/log /data/postgres
$as_postgres BIN/postgres -D /data/postgres -k "" -h 127.0.0.1 -c shared_buffers=1MB -c min_wal_size=2 -c max_wal_size=2 &
install -d /data/mariadb/test /tmp
` + mariaDBServer + ` --datadir=/data/mariadb --socket=/tmp/socket --innodb-flush-method=O_DIRECT &
statements() {
	echo "create table numbers (n int primary key, filler text);"
	n=1 pad=$(printf %0200d 0)
	while :; do
		echo "begin; insert into numbers values ($n, '$n$pad'); update numbers set filler = '$n$pad' where n % 50 = $n % 50; commit;"
		echo "select $n;"
		[ $((n % 4)) != 0 ] || sleep 0.1
		n=$((n + 1))
	done
}
psql="BIN/psql -XAtq -h 127.0.0.1 -U postgres"
until $psql -c ''; do sleep 0.2; done
statements | $psql >/postgres &
mariadb="mariadb --no-defaults --socket=/tmp/socket --skip-column-names --unbuffered test"
until $mariadb -e 'do 1'; do sleep 0.2; done
statements | $mariadb >/mariadb &
pragmas='pragma journal_mode=wal; pragma wal_autocheckpoint=50; pragma mmap_size=268435456'
statements | sqlite3 -cmd '.output /dev/null' -cmd "$pragmas" -cmd .output /data/sqlite.db >/sqlite
`

// mariaDBServer keeps the files small, and writes changed pages at once.
const mariaDBServer = "/usr/sbin/mariadbd --no-defaults --user=root --skip-grant-tables --skip-networking " +
	"--innodb-data-file-path=ibdata1:6M:autoextend --innodb-temp-data-file-path=ibtmp1:3M:autoextend --innodb-autoextend-increment=1 " +
	"--innodb-buffer-pool-size=8M --innodb-log-file-size=4M --innodb-log-buffer-size=2M --innodb-max-dirty-pages-pct=0.001"

// rowCounts has a number each for PostgreSQL, SQLite and MariaDB.
type rowCounts [3]int

// copiesCase is a service with the three databases.
type copiesCase struct {
	name          string
	home, standby *node
	snapshots     bool
	noCopyOnWrite bool
}

// TestCopies_areConsistent checks exports and standby rounds of three busy databases, from one file system to another.
func TestCopies_areConsistent(t *testing.T) {
	t.Parallel()
	files := programs.PostgresFiles(t, labtest.Program(t, "sqlite3"), "/bin/sleep")
	maps.Copy(files, programs.MariaDBFiles(t))
	files["start"] = []byte(strings.ReplaceAll(writersScript, "BIN", programs.PostgresDir(t)))
	s := newSwarm(t, "worker")
	s.Docker(t, "swarm", "update", "--dispatcher-heartbeat", "30s")
	must(t, s.Lab.Load(t.Context(), labtest.ImageTar(t, postgresImage, files)))
	xfs, ext4, btrfs := s.n1, s.n2, s.n3
	for kind, n := range map[string]*node{"xfs": xfs, "ext4": ext4, "btrfs": btrfs} {
		for _, dir := range []string{n.dataRoot + "/volumes", n.standbys()} {
			must(t, os.MkdirAll(dir, 0o700))
			s.run(t, n, "mount", "-o", "loop", labtest.DiskImage(t, kind, t.TempDir()), dir)
		}
	}
	var suspension sync.Mutex
	for _, c := range []copiesCase{
		{name: "ext4", home: ext4, standby: btrfs},
		{name: "xfs", home: xfs, standby: ext4},
		{name: "btrfs", home: btrfs, standby: ext4, snapshots: true},
		{name: "nocow", home: btrfs, standby: xfs, snapshots: true, noCopyOnWrite: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s.testCopies(t, c, &suspension)
		})
	}
}

// startWriters creates the service of a case. Its first volume has a file with the name of the case.
func (s *swarm) startWriters(t *testing.T, c copiesCase) {
	t.Helper()
	for _, volume := range []string{c.name, c.name + "-wal"} {
		s.DockerAt(t, c.home.Host(), "volume", "create", volume)
		if c.noCopyOnWrite {
			s.run(t, c.home, "chattr", "+C", c.home.volumeDir(volume))
		}
	}
	s.run(t, c.home, "touch", filepath.Join(c.home.volumeDir(c.name), c.name))
	third := slices.DeleteFunc(s.nodes(), func(n *node) bool { return n == c.home || n == c.standby })[0]
	s.Docker(t, createArgs(c.name, c.name, "--mount", "src="+c.name+"-wal,dst=/wal", "--env", "TZ=GMT", "--stop-signal", "SIGKILL",
		"--constraint", "node.hostname=="+c.home.Name, "--constraint", "node.hostname!="+third.Name, postgresImage, "/start")...)
}

// testCopies holds suspension while it suspends a daemon, so that no other case resumes it.
func (s *swarm) testCopies(t *testing.T, c copiesCase, suspension *sync.Mutex) {
	t.Helper()
	name, home, standby, copies := c.name, c.home, c.standby, 4
	if longtest.Enabled() {
		copies = 50
	}
	s.startWriters(t, c)
	task := s.running(t, name+".1")
	s.update(t, name, "--constraint-rm", "node.hostname=="+home.Name, "--label-add", "skep.standby=1s")
	root := "/proc/" + s.DockerAt(t, home.Host(), "inspect", "--format", "{{.State.Pid}}", task.Name) + "/root/"
	s.waitForIOModes(t, c, root)
	var acknowledged rowCounts
	for range copies {
		eventually(t, func() error {
			out, _ := s.Lab.Command(t.Context(), home.Name, "tail", "-qn1", root+"postgres", root+"sqlite", root+"mariadb").CombinedOutput()
			var now rowCounts
			_, _ = fmt.Sscan(string(out), &now[0], &now[1], &now[2]) // a missing number stays zero
			for i := range now {
				if now[i] <= acknowledged[i] {
					return fmt.Errorf("the databases take no rows after %v: %s", acknowledged, out)
				}
			}
			acknowledged = now
			return nil
		})
		began := time.Now()
		checkDatabases(t, "export", acknowledged, func(dir string) {
			s.shell(t, dir, `skep volume export $1 $1-wal | tar -x && mv $1 data && mv $1-wal wal`, name)
		})
		round := s.waitForStandby(t, name, standby, began)
		if c.snapshots && round.NoSnapshot != "" {
			t.Errorf("the round had no snapshot: %s", round.NoSnapshot)
		}
		if !round.Repaired.IsZero() {
			t.Errorf("a round has found the standby damaged at %s", round.Repaired)
		}
		checkDatabases(t, "standby", acknowledged, func(dir string) {
			// The next round must not exchange the copy while it is read.
			suspension.Lock()
			defer suspension.Unlock()
			s.stopped(t, standby, func() {
				const fetch = `cd "$(dirname $0/*/current/0/tree/$1)/../.."; cp -a 0/tree $2/data; cp -a 1/tree $2/wal`
				s.run(t, standby, "sh", "-ec", fetch, standby.standbys(), name, dir)
			})
		})
	}
	if now := s.running(t, name+".1"); now.Name != task.Name {
		t.Errorf("%s has replaced %s", now.Name, task.Name)
	}
	t.Logf("PostgreSQL, SQLite and MariaDB have acknowledged %v rows\n%s", acknowledged, s.skepVolume(t, "ls"))
	s.Docker(t, "service", "rm", name)
}

// waitForIOModes waits until the container at root uses mmap and direct I/O. The databases would silently do without.
func (s *swarm) waitForIOModes(t *testing.T, c copiesCase, root string) {
	t.Helper()
	const script = `grep -qs '/sqlite.db$' $0/proc/[0-9]*/maps && echo mmap
for info in $(find $0/proc/[0-9]*/fd -lname '*/numbers.ibd' -printf '%hinfo/%f '); do
	[ $(($(sed -n 's/^flags://p' $info) & $1)) = 0 ] || echo O_DIRECT
done
lsattr -l $0/data/mariadb/test/numbers.ibd || :`
	want := []string{"mmap", "O_DIRECT"}
	if c.noCopyOnWrite {
		want = append(want, "No_COW")
	}
	eventually(t, func() error {
		return contains(s.run(t, c.home, "sh", "-c", script, root, strconv.Itoa(syscall.O_DIRECT)), want...)
	})
}

// checksScript recovers the databases, runs their own checks, and prints the count and the highest of their numbers.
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
sqlite3 -separator ' ' data/sqlite.db 'select count(*), max(n) from numbers'
` + mariaDBServer + ` --datadir="$PWD/data/mariadb" --socket="$PWD/socket" --tmpdir="$PWD" --innodb-flush-method=fsync >&2 &
trap 'kill -9 $!' EXIT
ask() { mariadb --no-defaults --socket="$PWD/socket" --skip-column-names test -e "$1"; }
until ask 'do 1' 2>/dev/null; do kill -0 $!; sleep 0.1; done
ask 'check table numbers extended' | diff - <(printf 'test.numbers\tcheck\tstatus\tOK\n')
ask 'select count(*), max(n) from numbers; shutdown'
trap - EXIT
wait $!
innochecksum data/mariadb/test/numbers.ibd >&2`

// checkDatabases checks the copy that fetch puts into the directories data and wal.
func checkDatabases(t *testing.T, kind string, acknowledged rowCounts, fetch func(dir string)) {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "skep-"+kind) //nolint:usetesting // another user reads it, and it needs no disk
	must(t, err)
	defer func() { must(t, os.RemoveAll(dir)) }()
	fetch(dir)
	t.Logf("checking the %s after %v rows", kind, acknowledged)
	out := shell(t, dir, nil, checksScript, programs.PostgresDir(t))
	var count, highest rowCounts
	_, err = fmt.Sscan(out, &count[0], &highest[0], &count[1], &highest[1], &count[2], &highest[2])
	for i := range count {
		if err != nil || count[i] != highest[i] || count[i] < acknowledged[i] {
			t.Fatalf("the copy has %v rows up to %v, but %v were acknowledged: %v", count, highest, acknowledged, err)
		}
	}
}

// shell runs a script in which skep and docker talk to the manager, and returns its standard output.
func (s *swarm) shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	env := []string{"DOCKER_HOST=" + s.Manager.DaemonHost}
	return shell(t, dir, env, "skep() { "+strconv.Quote(s.Exe)+` "$@"; }`+"\n"+script, args...)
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
