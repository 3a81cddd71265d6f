//go:build linux

package volumes_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

const postgresImage = "postgres:debian"

// postgresScript starts the server. Like the official image, it creates a new database in an empty volume.
// The server does not run as root, and refuses a directory with another owner or mode.
const postgresScript = `#!/bin/sh
set -e
install -d -o 70 -g 70 -m 700 /data/postgres
as_postgres="chroot --userspec=70:70 --groups=70 /"
if [ ! -e /data/postgres/PG_VERSION ]; then
	$as_postgres BIN/initdb --no-sync --no-locale --auth=trust --wal-segsize=1 /data/postgres
	echo "host all all all trust" >>/data/postgres/pg_hba.conf
fi
exec $as_postgres BIN/postgres -D /data/postgres -h 0.0.0.0 -k "" -c shared_buffers=16MB
`

// postgresPrograms returns the directory with the programs of Debian's package. Without one, the test is
// skipped; with CI=true it fails.
func postgresPrograms(t *testing.T) string {
	t.Helper()
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	must(t, err)
	if len(found) > 0 {
		return filepath.Dir(found[len(found)-1])
	}
	const missing = "PostgreSQL is not installed; make setup-tests installs it"
	if os.Getenv("CI") == "true" {
		t.Fatal(missing)
	}
	t.Skip(missing)
	return ""
}

// buildPostgresImage returns the path of a tar file with an image of the installed PostgreSQL. Its command
// is /start.
func buildPostgresImage(t *testing.T, bin string) string {
	t.Helper()
	home := filepath.Dir(bin)
	binaries := []string{bin + "/postgres", bin + "/initdb", home + "/lib/plpgsql.so", home + "/lib/dict_snowball.so",
		"/bin/sh", "/usr/bin/install", "/usr/sbin/chroot"}
	libraries, err := exec.Command("ldd", binaries...).Output()
	must(t, err)
	paths := binaries
	for _, match := range regexp.MustCompile(`\s(/\S+) \(0x`).FindAllSubmatch(libraries, -1) {
		paths = append(paths, string(match[1]))
	}
	shared := filepath.Join("/usr/share/postgresql", filepath.Base(home))
	must(t, filepath.WalkDir(shared, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	}))
	files := map[string][]byte{
		"start":                     []byte(strings.ReplaceAll(postgresScript, "BIN", bin)),
		"etc/passwd":                []byte("postgres:x:70:70::/:/bin/sh\n"),
		"usr/share/zoneinfo/.empty": nil, // the server needs the directory, and has GMT built in
	}
	for _, path := range paths {
		if name := strings.TrimPrefix(path, "/"); files[name] == nil {
			files[name], err = os.ReadFile(path)
			must(t, err)
		}
	}
	return labtest.ImageTar(t, postgresImage, files)
}
