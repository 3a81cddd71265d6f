package volumecopy

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// withRestingPair is withPair after one round, with a clock by which all files have changed long ago.
func withRestingPair(t *testing.T, kind string, test func(*testing.T, *pair)) {
	t.Helper()
	disk := labtest.Disk(t, kind, t.TempDir())
	later := time.Now().Add(time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(later))
		p := &pair{t, machineIn(t, "n1", disk+"/n1"), machineIn(t, "n2", disk+"/n2"), make([]byte, 1<<20)}
		p.wantRound(101)
		test(t, p)
	})
}

func (p *pair) isConfirmed() bool {
	return ConfirmStandby(p.t.Context(), testStandby(), p.home.Node, p.to.Node) == nil
}

func TestConfirmStandby_givesTheCopyItsTimeAndKeepsTheSnapshot(t *testing.T) {
	withRestingPair(t, "btrfs", func(t *testing.T, p *pair) {
		for range 9 {
			time.Sleep(time.Minute)
			if !p.isConfirmed() {
				t.Fatal("unchanged data is not confirmed")
			}
		}
		p.wantSnapshots(1)
		if at, err := p.to.StandbyTime(t.Context(), testStandby()); err != nil || !at.Equal(time.Now()) {
			t.Errorf("the standby is of %s, want %s; %v", at, time.Now(), err)
		}
		installed, err := p.to.InstallStandby(t.Context(), testStandby(), localvolume.Installation{})
		if err != nil || !installed.Time.Equal(time.Now()) {
			t.Errorf("the installed data is of %s, want %s; %v", installed.Time, time.Now(), err)
		}
	})
}

func TestConfirmStandby_failsIfARoundIsNeeded(t *testing.T) {
	fileOf := func(p *pair) string { return filepath.Join(p.home.root, "volumes/data/_data/file") }
	for name, event := range map[string]func(*pair){
		"a write":           func(p *pair) { p.home.write("other rows") },
		"another name":      func(p *pair) { must(p.t, os.Link(fileOf(p), fileOf(p)+"2")) },
		"a removal":         func(p *pair) { must(p.t, os.Remove(fileOf(p))) },
		"a restart":         func(p *pair) { p.home.startDaemon() },
		"ten minutes":       func(*pair) { time.Sleep(maxConfirmed + time.Second) },
		"a damaged copy":    func(p *pair) { must(p.t, os.Remove(p.copyOfTable("current"))) },
		"a damaged spare":   func(p *pair) { must(p.t, os.Remove(p.copyOfTable("spare"))) },
		"a removed standby": func(p *pair) { must(p.t, p.to.RemoveStandby(p.t.Context(), testStandby())) },
	} {
		t.Run(name, func(t *testing.T) {
			withRestingPair(t, "ext4", func(t *testing.T, p *pair) {
				if !p.isConfirmed() {
					t.Fatal("unchanged data is not confirmed")
				}
				event(p)
				if p.isConfirmed() {
					t.Error("the standby is still confirmed")
				}
			})
		})
	}
}

// A second write within one tick of the file system's clock would leave the same version.
func TestConfirmStandby_failsIfAFileHadJustChangedAtTheLastRound(t *testing.T) {
	withPair(t, "ext4", func(t *testing.T, p *pair) {
		p.wantRound(101)
		if p.isConfirmed() {
			t.Error("the standby is confirmed")
		}
	})
}
