package raftlog_test

import (
	"errors"
	"testing"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/test/crash/faultfs"
)

func TestSaveSnapshot_acceptsWritesWhileItCopiesCommittedEntries(t *testing.T) {
	disk, cfg := faultfs.New(t, 1), config(t)
	cfg.Dir = disk.Path + "/raft"
	l, err := raftlog.Create(cfg, me)
	must(t, err)
	must(t, l.Save(hard(1, 7, 20), entries(1, 1, 30), true))
	saved := make(chan error, 1)
	disk.Inject(func(op faultfs.Op) faultfs.Fault {
		switch {
		case op.Name != "base.tmp" || op.Kind != faultfs.Write || len(saved) > 0:
		case l.BlocksWrites():
			saved <- errors.New("the log is locked while the first entries are copied")
		default:
			// A new leader replaces the entries that are not committed.
			saved <- l.Save(hard(2, 9, 22), entries(2, 21, 25), false)
		}
		return faultfs.Fault{}
	})
	must(t, l.SaveSnapshot(snapshot(1, 10, "the store")))
	if len(saved) == 0 {
		t.Fatal("no base was written")
	}
	disk.PowerOff()
	l.Close()
	disk.PowerOn()
	must(t, <-saved)
	l, state := open(t, cfg)
	equal(t, state.Entries, append(entries(1, 11, 20), entries(2, 21, 25)...))
	equal(t, state.HardState, hard(2, 9, 22))
	closeLog(t, l)
}
