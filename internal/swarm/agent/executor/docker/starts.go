package docker

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// startPatience is how long a start keeps its place. One that takes longer probably waits for something other
// than this machine, such as an NFS server.
const startPatience = 5 * time.Second

// startLimit limits how many containers the engine starts at a time. Two for each processor keep it busy.
// More only compete for locks of the engine and the kernel: all of them take longer, and none runs early.
type startLimit chan struct{}

func newStartLimit() startLimit { return make(startLimit, 2*runtime.NumCPU()) }

// acquire blocks until a start may begin. Callers get their turn in order. release must be called when the
// start has ended.
func (l startLimit) acquire(ctx context.Context) (release func(), err error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	leave := sync.OnceFunc(func() { <-l })
	late := time.AfterFunc(startPatience, leave)
	return func() {
		late.Stop()
		leave()
	}, nil
}
