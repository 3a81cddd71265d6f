package volumecopy

import (
	"os"
	"testing"
	"testing/synctest"
)

func TestRemoveTest_deletesOnlyWhatHasTheNameOfTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const test = "skep-test-0a1b2c"
		m := newMachine(t, "n1")
		production := m.root + "/srv/db"
		restored := m.root + "/srv/new/deep/db." + test
		link := production + "." + test
		writeNote(t, production, "orders")
		writeNote(t, restored, "orders")
		must(t, os.Symlink(production, link))

		for name, path := range map[string]string{test: production, "shop": production + ".shop", test + "0": link + "0"} {
			wantError(t, m.RemoveTest(t.Context(), name, []string{path}, nil), "only the data of a test", false)
		}
		m.containers = []string{"db"}
		wantError(t, m.RemoveTest(t.Context(), test, []string{restored}, nil), "still has containers", false)

		parents := []string{m.root + "/srv/new/deep", m.root + "/srv/new", m.root + "/srv", production}
		must(t, m.RemoveTest(t.Context(), test, []string{restored, link}, parents))
		if left, err := os.ReadDir(m.root + "/srv"); err != nil || len(left) != 1 || !exists(production+"/note") {
			t.Errorf("the machine has %v, %v; want only production's directory, with its file", left, err)
		}
	})
}
