package volumecopy

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/agent/lease"
)

func TestProbeDisk_tellsAFullDiskFromAReadOnlyOneAndLeavesNoFile(t *testing.T) {
	withMachines(t, func(t *testing.T, m, _ *machine) {
		want := func(want error) {
			t.Helper()
			if err := m.ProbeStandby(t.Context(), testStandby()); (err != nil) != errors.Is(want, lease.ErrBrokenDisk) {
				t.Fatalf("the probe of a standby has returned %v, and the disk is in the state %v", err, want)
			}
			if err := m.server.ProbeDisk(t.Context(), "data"); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		want(nil)
		if entries, _ := os.ReadDir(filepath.Dir(m.dataDir())); len(entries) != 1 {
			t.Errorf("the volume's directory has %v", entries)
		}
		if err := os.WriteFile(m.root+"/filler", make([]byte, 9<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("the disk is not full: %v", err)
		}
		want(lease.ErrFullDisk)
		must(t, unix.Mount("", m.root, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
		want(lease.ErrBrokenDisk)
	})
}
