package raftlog_test

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

// productionSize sets the size of segments to the one used in production.
func productionSize(b *testing.B) raftlog.Config {
	small := wal.SegmentSizeBytes
	wal.SegmentSizeBytes = 64 * 1000 * 1000
	b.Cleanup(func() { wal.SegmentSizeBytes = small })
	return config(b)
}

func BenchmarkSave(b *testing.B) {
	l := create(b, productionSize(b))
	must(b, l.Save(hard(1, 7, 0), entries(1, 1, 1), true))
	for i := uint64(2); b.Loop(); i++ {
		must(b, l.Save(nil, entries(1, i, i), true))
	}
}

// Reports the longest time for which writing a snapshot of 64 MiB delays an entry.
func BenchmarkSaveSnapshot(b *testing.B) {
	l := create(b, productionSize(b))
	data := string(bytes.Repeat([]byte("store"), 64<<20/5))
	b.SetBytes(int64(len(data)))
	must(b, l.Save(hard(1, 7, 0), entries(1, 1, 1), true))
	i, longest := uint64(2), time.Duration(0)
	for b.Loop() {
		var saving sync.WaitGroup
		done := make(chan struct{})
		at := i - 1
		saving.Go(func() {
			defer close(done)
			if err := l.SaveSnapshot(snapshot(1, at, data)); err != nil {
				b.Error(err)
			}
		})
		for saved := false; !saved; i++ {
			begin := time.Now()
			must(b, l.Save(hard(1, 7, i-1), entries(1, i, i), true))
			longest = max(longest, time.Since(begin))
			select {
			case <-done:
				saved = true
			default:
			}
		}
		saving.Wait()
	}
	b.ReportMetric(float64(longest.Milliseconds()), "ms-longest-wait")
}
