package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestVolumeExport_reportsSuccessOnlyIfTheFileIsInPlace(t *testing.T) {
	for _, isBlocked := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "db.tar")
		api := newFakeAPI(t, func(w http.ResponseWriter, _ *http.Request) {
			if isBlocked { // the last step, which renames the file, then fails
				_ = os.Mkdir(path, 0o700)
			}
			w.Header().Set(volumestatus.ExportHeader, "{}")
			fmt.Fprint(w, "archive")
		})
		api.Start()
		code, _, errs := skep("volume export db -o " + path + " -H " + api.host())
		content, _ := os.ReadFile(path)
		if (code != 0) != isBlocked || strings.Contains(errs, "Exported") != (string(content) == "archive") {
			t.Errorf("status %d, content %q: %s", code, content, errs)
		}
	}
}
