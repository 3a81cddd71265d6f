package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/lib/version"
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

const shopVolumes = `[{"Name":"shop_data","State":"placed","Stack":"shop","Services":["shop_db"],"Current":{"Node":{"Hostname":"n1","Down":true}},
	"Unrecorded":[{"Node":{"Hostname":"n3"}}],"Standby":{"Node":{"Hostname":"n2"},"Time":"2027-01-04T03:00:00Z"}}]`

func inShop(t *testing.T) *fakeAPI {
	api := useManager(t, map[string]string{
		"/skep/volumes": shopVolumes, "/services": shopServices, "/info": `{"Swarm":{"LocalNodeState":"active","ControlAvailable":true}}`,
		"/services/id1": shopDB, "/services/shop_db": shopDB, "/skep/stacks/shop/volumes": `[{"Name":"shop_data","Lost":true}]`,
		"/version":           `{"Components":[{"Name":"skep","Version":"` + version.Version + `"}]}`,
		"/snapshots/restore": `{"Done":true,"Plan":["the plan"],"Snapshots":[{"ID":"0123abcd","Stack":"shop"}]}`,
	})
	t.Chdir(composetest.Write(t, map[string]string{"compose.yaml": "name: shop\nservices: {db: {image: a}}\nvolumes: {data: }", "a.tar": ""}))
	return api
}

func TestVolumeCommands_knowTheFolderAndOnlyShowTheirPlanInADryRun(t *testing.T) {
	api := inShop(t)
	for line, want := range map[string]string{
		"failover":             "shop_data continues on n2 as it was at 2027-01-04 03:00:00 UTC. The later writes on n1 are lost.",
		"failover data":        "shop_data continues on n2",
		"move --replace n3":    "shop_data moves from n1 to n3. Its tasks stop for a moment. What n3 has in it now is REPLACED.",
		"use data n3":          "shop_data continues with its copy on n3. Its present data on n1 becomes an older copy",
		"give-up data":         "shop_data starts empty",
		"import -i a.tar data": "shop_data gets the data of the archive.",
	} {
		if code, out, errs := skep("volume " + line + " --dry-run"); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: status %d: %s%s", line, code, out, errs)
		}
	}
	wantOnlyReads(t, api)
}
