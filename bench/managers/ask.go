package managers

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/process"
)

// latencies are the durations of the API requests that succeeded.
type latencies struct {
	Reads, Writes []time.Duration
	Failed        int
}

// enoughRequests is the least number of requests from which percentiles are taken.
const enoughRequests = 1000

// manner says when rounds of requests are sent.
type manner string

const (
	// politely sends a round after the last one and a pause. The pause is longer after a slow round, so that the
	// requests cause no significant load.
	politely manner = "politely"
	// steadily sends a round in each pause, whether or not earlier ones have ended. So a manager that stalls
	// delays as many requests as it would for independent users.
	steadily manner = "steadily"

	askPause = 25 * time.Millisecond
	// maxRounds is the most rounds that wait for responses.
	maxRounds = 64
)

// Ask is a helper that lists services, and creates and removes a config, until its input ends. It prints "asking"
// when it begins, and the latencies at the end.
func Ask(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM) // to remove the last config
	defer stop()
	flags := flag.NewFlagSet("skep-bench ask", flag.ContinueOnError)
	host := flags.String("H", "unix:///run/docker.sock", "the manager's socket")
	how := flags.String("manner", string(politely), "politely or steadily")
	if err := flags.Parse(args); err != nil {
		return err
	}
	api, err := client.New(client.WithHost(*host))
	if err != nil {
		return err
	}
	defer api.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	fmt.Println("asking")
	a := asker{api: api}
	var rounds errgroup.Group
	rounds.SetLimit(maxRounds)
	for pause := askPause; ; {
		select {
		case <-time.After(pause):
		case <-ended:
			return errors.Join(rounds.Wait(), json.NewEncoder(os.Stdout).Encode(&a.seen))
		case <-ctx.Done():
			return errors.Join(rounds.Wait(), ctx.Err())
		}
		if manner(*how) == steadily {
			rounds.Go(func() error { a.round(ctx); return nil })
		} else {
			pause = max(askPause, 4*a.round(ctx))
		}
	}
}

// asker sends requests and records their latencies.
type asker struct {
	api  *client.Client
	mu   sync.Mutex
	seen latencies // guarded by mu
}

// round sends each kind of request once, and returns the duration of the list.
func (a *asker) round(ctx context.Context) time.Duration {
	took := a.measure(&a.seen.Reads, func() error {
		return read(ctx, a.api, "/services?status=true") // as docker service ls asks
	})
	name := fmt.Sprint(label, "-", time.Now().UnixNano())
	a.measure(&a.seen.Writes, func() error {
		_, err := a.api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: config(name)})
		return err
	})
	_, _ = a.api.ConfigRemove(context.WithoutCancel(ctx), name, client.ConfigRemoveOptions{})
	return took
}

// measure returns the duration of request, and appends it to into if the request succeeds.
func (a *asker) measure(into *[]time.Duration, request func() error) time.Duration {
	began := time.Now()
	err := request()
	took := time.Since(began)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.seen.Failed++
	} else {
		*into = append(*into, took)
	}
	return took
}

// measureLatency creates and removes all services until enough requests have been sent while tasks start.
func (l *load) measureLatency(ctx context.Context) error {
	var all latencies
	for len(all.Reads) < enoughRequests || len(all.Writes) < enoughRequests {
		runtime.GC() // now rather than during the measurement
		stop, err := l.startAsking(ctx, steadily)
		if err != nil {
			return err
		}
		err = l.createServices(ctx)
		seen, askErr := stop()
		if err := errors.Join(err, askErr); err != nil {
			return err
		}
		if len(seen.Reads) == 0 || len(seen.Writes) == 0 {
			return fmt.Errorf("too few requests were answered while tasks started (%d failed): use more tasks", seen.Failed)
		}
		all = latencies{slices.Concat(all.Reads, seen.Reads), slices.Concat(all.Writes, seen.Writes), all.Failed + seen.Failed}
		if err := l.removeServices(ctx, 0); err != nil {
			return err
		}
		if err := l.awaitRest(ctx); err != nil {
			return err
		}
	}
	all.report(l)
	return nil
}

// awaitRest waits until the managers have no tasks left.
func (l *load) awaitRest(ctx context.Context) error {
	return untilSparingly(ctx, func(ctx context.Context) error {
		left, err := l.api().TaskList(ctx, client.TaskListOptions{})
		if err == nil && len(left.Items) > 0 {
			err = fmt.Errorf("%d tasks are left", len(left.Items))
		}
		return err
	})
}

// startAsking starts Ask in another process: in this one, a response would wait behind the
// goroutines of all simulated nodes. stop may be called more than once.
func (l *load) startAsking(ctx context.Context, how manner) (stop func() (latencies, error), err error) {
	cmd := exec.CommandContext(ctx, l.env.Self, "ask", "-H", l.api().DaemonHost(), "-manner", string(how))
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	asking, err := process.Start(cmd, l.env.Dir)
	if err != nil {
		return nil, err
	}
	_, _ = asking.AwaitLine(ctx, "asking") // if the process has failed, stop says so
	return sync.OnceValues(func() (seen latencies, err error) {
		if err := errors.Join(input.Close(), asking.Wait()); err != nil {
			return seen, err
		}
		err = json.Unmarshal([]byte(strings.TrimPrefix(asking.Output(), "asking")), &seen)
		return seen, err
	}), nil
}

// report records percentiles if there are enough requests, and otherwise the median and the slowest.
func (a *latencies) report(l *load) {
	for _, of := range []struct {
		what string
		took []time.Duration
	}{{"docker service ls", a.Reads}, {"docker config create", a.Writes}} {
		if len(of.took) == 0 {
			continue
		}
		middle, high, share := "median", "slowest", 1.0
		if len(of.took) >= enoughRequests {
			middle, high, share = "p50", "p99", 0.99
		}
		l.record(of.what+" while tasks start: "+middle, 1000*figures.Quantile(of.took, 0.5).Seconds(), "ms", false)
		l.record(of.what+" while tasks start: "+high, 1000*figures.Quantile(of.took, share).Seconds(), "ms", false)
	}
	if a.Failed > 0 {
		l.record("requests that failed while tasks start", float64(a.Failed), "", false)
	}
}
