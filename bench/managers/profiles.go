package managers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"

	"github.com/skep/skep/bench/httpcall"
)

// profile records processor profiles of skep's managers and of the nodes until end is called, and
// then heap profiles of the managers. `go tool pprof` can merge the files of one manager.
func (l *load) profile(ctx context.Context, step string) (end func() error, err error) {
	if l.profiles == "" || step == "kill" { // a manager that is killed cannot return one
		return func() error { return nil }, nil
	}
	if err := os.MkdirAll(l.profiles, 0o755); err != nil {
		return nil, err
	}
	file := func(who, what string) string { return filepath.Join(l.profiles, step+"-"+who+"."+what) }
	nodes, err := os.Create(file("nodes", "cpu"))
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(nodes); err != nil {
		return nil, errors.Join(err, nodes.Close())
	}
	over := make(chan struct{})
	var sampling sync.WaitGroup
	addrs := strings.FieldsFunc(l.metrics, func(r rune) bool { return r == ',' })
	failed := make([]error, len(addrs))
	for i, addr := range addrs {
		sampling.Go(func() {
			who := fmt.Sprint("m", i+1)
			// A manager only profiles for a duration that is given in advance.
			for part := 0; failed[i] == nil; part++ {
				select {
				case <-over:
					failed[i] = fetchMemory(ctx, addr, file(who, ""))
					return
				default:
					failed[i] = fetch(ctx, addr, "profile?seconds=2", file(who, fmt.Sprint("cpu", part)))
				}
			}
		})
	}
	return func() error {
		pprof.StopCPUProfile()
		close(over)
		sampling.Wait()
		return errors.Join(append(failed, nodes.Close())...)
	}, nil
}

// fetchMemory writes a manager's heap profile, also as text, which ends with the statistics of Go's runtime, and
// the list of its goroutines.
func fetchMemory(ctx context.Context, addr, prefix string) error {
	return errors.Join(
		fetch(ctx, addr, "heap?gc=1", prefix+"heap"),
		fetch(ctx, addr, "heap?debug=1", prefix+"heap.txt"),
		fetch(ctx, addr, "goroutine?debug=1", prefix+"goroutines.txt"),
	)
}

func fetch(ctx context.Context, addr, profile, into string) error {
	if err := httpcall.At("tcp", addr).Save(ctx, "/debug/pprof/"+profile, into); err != nil {
		return fmt.Errorf("profile a manager, which needs its --metrics-addr: %w", err)
	}
	return nil
}
