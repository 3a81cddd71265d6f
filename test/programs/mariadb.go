package programs

import (
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// MariaDBFiles returns the files of an image with the server and the client of Debian's MariaDB. It has no system
// tables, so the server needs --skip-grant-tables.
func MariaDBFiles(tb testing.TB) map[string][]byte {
	tb.Helper()
	return WithLibraries(tb, labtest.Program(tb, "/usr/sbin/mariadbd"), labtest.Program(tb, "/usr/bin/mariadb"))
}
