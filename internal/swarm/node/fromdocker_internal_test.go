package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRestoreFromDocker_refusesASwarmWhoseCAKeyIsElsewhere(t *testing.T) {
	from, err := readDocker("dockerstate/testdata/28", "")
	if err != nil {
		t.Fatal(err)
	}
	from.State.GetStore().GetClusters()[0].GetRootCa().CaKey = nil
	dir := filepath.Join(t.TempDir(), "state")
	if _, err := (RestoreRequest{Dir: dir}).createFrom(from); err == nil || !strings.Contains(err.Error(), "--force-new-cluster") {
		t.Errorf("got error %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, settingsFile)); err == nil {
		t.Error("a state directory is left")
	}
}
