package store

import (
	"context"
	"fmt"
	"sync"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// fanOut publishes b.N commits to a number of watches that read all of them.
func fanOut(b *testing.B, readers int, wait bool) {
	s := newStore(1<<20, 1<<40)
	view := s.View()
	node := &swarmv1.Node{Id: "n"}
	var all sync.WaitGroup
	for range readers {
		_, w := s.Watch()
		all.Go(func() {
			for range b.N {
				if _, err := w.Next(context.Background()); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		s.publish(view, []*link{{commit: &Commit{Version: uint64(i + 1), Events: []Event{{Action: Create, Object: node}}}, kinds: 1}})
	}
	if wait {
		all.Wait()
	}
	b.StopTimer()
	all.Wait()
}

// Until everything is published.
func BenchmarkPublish(b *testing.B) {
	for _, readers := range []int{10, 100, 1000, 10_000} {
		b.Run(fmt.Sprint(readers), func(b *testing.B) { fanOut(b, readers, false) })
	}
}

// Until everything is read.
func BenchmarkWatch(b *testing.B) {
	for _, readers := range []int{10, 100, 1000, 10_000} {
		b.Run(fmt.Sprint(readers), func(b *testing.B) { fanOut(b, readers, true) })
	}
}
