package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/finding"
)

func TestAwaitRestart_waitsForSpaceAndNeverRetriesABrokenDisk(t *testing.T) {
	for errno, resumes := range map[syscall.Errno]bool{syscall.ENOSPC: true, syscall.EIO: false} {
		synctest.Test(t, func(t *testing.T) {
			var free atomic.Int64
			free.Store(100 << 20) // enough for one segment only
			set := &finding.Set{}
			m := &membership{node: New(Config{Dir: t.TempDir(), Findings: set})}
			m.node.freeSpace = func(string) (int64, error) { return free.Load(), nil }
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done := make(chan struct{})
			go func() {
				defer close(done)
				m.awaitRestart(ctx, fmt.Errorf("%w: %w", manager.ErrDisk, errno), time.Second)
			}()
			time.Sleep(time.Hour)
			if got := set.List(); isClosed(done) || len(got) != 1 || got[0].Check != finding.Disk {
				t.Errorf("%v, without space: restarted is %t, the findings are %v", errno, isClosed(done), got)
			}
			free.Store(1 << 30)
			time.Sleep(3 * spaceInterval)
			if isClosed(done) != resumes {
				t.Errorf("%v, with space: restarted is %t", errno, isClosed(done))
			}
		})
	}
}
