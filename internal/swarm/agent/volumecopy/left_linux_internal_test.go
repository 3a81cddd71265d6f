package volumecopy

import "testing"

func TestRemoveLeftCopy_removesOnlyAnUnchangedVolumeThatNoContainerHas(t *testing.T) {
	withMachines(t, func(t *testing.T, m, _ *machine) {
		usage, err := m.Usage(t.Context(), "data", 0)
		must(t, err)
		remove := func(lastChange int64, want bool) {
			t.Helper()
			isGone, err := m.RemoveLeftCopy(t.Context(), "data", lastChange)
			if err != nil || isGone != want || exists(m.dataDir()) == want {
				t.Fatalf("it is gone: %t, want %t; the error is %v", isGone, want, err)
			}
		}
		remove(usage.LastChange-1, false)
		m.mu.Lock()
		m.containers = []string{"reader"}
		m.mu.Unlock()
		remove(usage.LastChange, false)
		remove(usage.LastChange, true)
		remove(usage.LastChange, true) // as after a lost answer
	})
}
