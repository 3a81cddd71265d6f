package virtualengine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
)

func (b *bench) run(ctx context.Context) error {
	if err := scenario.Retry(ctx, b.checkReady); err != nil {
		return err
	}
	b.report.addMost("ready", time.Since(b.began).Seconds(), 20, "s")
	usage, err := b.manager.Usage()
	if err != nil {
		return err
	}
	b.report.addMost("memory, all engines ready", process.MiB(usage.Memory), 400, "MiB")
	b.report.addFigure("highest memory until ready", process.MiB(usage.PeakMemory), "MiB")
	for _, step := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"idle", b.idleCPU}, {"info", b.info}, {"list", b.listSome}, {"inspect", b.inspect},
		{"create", b.create}, {"list-all", b.listAll}, {"churn", b.churn},
	} {
		profiled := b.profile(ctx, step.name)
		err := step.run(ctx)
		if err := errors.Join(err, profiled()); err != nil {
			return err
		}
	}
	usage, err = b.manager.Usage()
	b.report.addMost("memory at the end", process.MiB(usage.Memory), 400, "MiB")
	b.report.addFigure("highest memory", process.MiB(usage.PeakMemory), "MiB")
	return err
}

// checkReady returns an error until every engine is healthy and all containers are listed.
func (b *bench) checkReady(ctx context.Context) error {
	var info struct {
		Containers   int
		SystemStatus [][2]string
	}
	if err := b.socket.JSON(ctx, http.MethodGet, "/info", nil, &info); err != nil {
		return err
	}
	healthy := 0
	for _, row := range info.SystemStatus {
		if strings.HasSuffix(row[0], "Status") && row[1] == "Healthy" {
			healthy++
		}
	}
	if healthy != b.fleet.Engines || info.Containers != b.fleet.Containers {
		return fmt.Errorf("%d of %d engines are healthy, with %d containers", healthy, b.fleet.Engines, info.Containers)
	}
	return nil
}

func (b *bench) idleCPU(ctx context.Context) error {
	if b.idle == 0 {
		return nil
	}
	if err := backoff.Sleep(ctx, 3*time.Second); err != nil { // wait for the remaining work of the startup
		return err
	}
	before, err := b.manager.Usage()
	if err != nil {
		return err
	}
	if err := backoff.Sleep(ctx, b.idle); err != nil {
		return err
	}
	after, err := b.manager.Usage()
	b.report.addMost("idle processor time", 100*(after.Processor-before.Processor).Seconds()/b.idle.Seconds(), 5, "% of a core")
	return err
}

func (b *bench) info(ctx context.Context) error {
	times, err := b.parallel(ctx, b.duration, func(int) (time.Duration, error) { return b.tcp.Time(ctx, "/info") })
	b.report.addFigure("info p50", percentile(times, 50), "ms")
	b.report.addMost("info p99", percentile(times, 99), 36, "ms")
	return err
}

func (b *bench) listSome(ctx context.Context) error {
	times, err := b.parallel(ctx, b.duration, func(int) (time.Duration, error) {
		return b.tcp.Time(ctx, "/containers/json?limit=50")
	})
	b.report.addFigure("list of 50 p50", percentile(times, 50), "ms")
	b.report.addMost("list of 50 p99", percentile(times, 99), 20, "ms")
	return err
}

// inspect compares requests through skep with requests to the engines themselves.
func (b *bench) inspect(ctx context.Context) error {
	direct := b.direct()
	own, err := b.parallel(ctx, b.duration/2, func(n int) (time.Duration, error) {
		i := n % len(direct)
		return direct[i].Time(ctx, "/containers/sim-"+strconv.Itoa(i)+"-c0/json")
	})
	if err != nil {
		return err
	}
	through, err := b.parallel(ctx, b.duration, func(n int) (time.Duration, error) {
		i := strconv.Itoa(n % len(direct))
		return b.tcp.Time(ctx, "/containers/sim-"+i+"-c0/json")
	})
	b.report.addFigure("inspect p99, the engine itself", percentile(own, 99), "ms")
	b.report.addFigure("inspect p99 through skep", percentile(through, 99), "ms")
	b.report.addMost("inspect p99 above the engine's p99", percentile(through, 99)-percentile(own, 99), 5, "ms")
	return err
}

const createBody = `{"Image":"busybox:latest","Cmd":["sleep","infinity"],"HostConfig":{"Memory":1048576}}`

// create measures container creation on the engines themselves and through skep, and the delay
// until the container is created on its engine.
func (b *bench) create(ctx context.Context) error {
	direct := b.direct()
	own, err := b.parallel(ctx, b.duration/2, func(n int) (time.Duration, error) {
		return direct[n%len(direct)].cycle(ctx)
	})
	if err != nil {
		return err
	}
	through, err := b.parallel(ctx, b.duration, func(int) (time.Duration, error) { return b.tcp.cycle(ctx) })
	if err != nil {
		return err
	}
	delays, err := b.parallel(ctx, b.duration, func(int) (time.Duration, error) { return b.tcp.schedulingDelay(ctx) })
	b.report.addFigure("create p50, the engine itself", percentile(own, 50), "ms")
	b.report.addFigure("create p99, the engine itself", percentile(own, 99), "ms")
	b.report.addFigure("create p50 through skep", percentile(through, 50), "ms")
	b.report.addFigure("create p99 through skep", percentile(through, 99), "ms")
	b.report.addFigure("scheduling delay p50", percentile(delays, 50), "ms")
	b.report.addMost("scheduling delay p99", percentile(delays, 99), 10, "ms")
	return err
}

func (b *bench) listAll(ctx context.Context) error {
	var times []time.Duration
	for range 10 {
		began := time.Now()
		body, err := b.tcp.Get(ctx, "/containers/json?all=1")
		if err != nil {
			return err
		}
		times = append(times, time.Since(began))
		var list []struct{ ID string }
		if err := json.Unmarshal(body, &list); err != nil {
			return err
		}
		if len(list) < b.fleet.Containers {
			return fmt.Errorf("the list has %d containers of %d", len(list), b.fleet.Containers)
		}
	}
	b.report.addFigure("list of all, fastest of 10", percentile(times, 0), "ms")
	b.report.addMost("list of all, slowest of 10", percentile(times, 100), 500, "ms")
	return nil
}

// churn creates and removes containers and observes the memory.
func (b *bench) churn(ctx context.Context) error {
	if b.cycles == 0 {
		return nil
	}
	const samples = 10
	for s := range samples {
		var done atomic.Int64
		part := int64(b.cycles / samples)
		_, err := b.parallel(ctx, time.Hour, func(int) (time.Duration, error) {
			if done.Add(1) > part {
				return 0, errEnough
			}
			return b.tcp.cycle(ctx)
		})
		if err != nil {
			return err
		}
		usage, err := b.manager.Usage()
		if err != nil {
			return err
		}
		b.report.Memory = append(b.report.Memory, sample{Cycles: (s + 1) * b.cycles / samples, MiB: round(process.MiB(usage.Memory))})
	}
	first, last := b.report.Memory[samples/2-1].MiB, b.report.Memory[samples-1].MiB
	b.report.addMost(fmt.Sprintf("memory growth over the last half of %d cycles", b.cycles), 100*(last-first)/first, 5, "%")
	return nil
}

func (b *bench) direct() []client {
	out := make([]client, len(b.engines))
	for i, address := range b.engines {
		out[i] = newClient("tcp", address)
	}
	return out
}

// errEnough ends a client's loop.
var errEnough = errors.New("enough")

// parallel makes all clients call do repeatedly for a duration, with a number that is incremented
// for each call, and returns all latencies.
func (b *bench) parallel(ctx context.Context, d time.Duration, do func(n int) (time.Duration, error)) ([]time.Duration, error) {
	var clients errgroup.Group
	var n atomic.Int64
	times := make([][]time.Duration, b.clients)
	end := time.Now().Add(d)
	for i := range times {
		clients.Go(func() error {
			for time.Now().Before(end) && ctx.Err() == nil {
				took, err := do(int(n.Add(1)))
				if errors.Is(err, errEnough) {
					break
				}
				if err != nil {
					return err
				}
				times[i] = append(times[i], took)
			}
			return ctx.Err()
		})
	}
	err := clients.Wait()
	return slices.Concat(times...), err
}

// client is a client of the Docker API at a single address.
type client struct{ *httpcall.Client }

func newClient(network, address string) client {
	c := client{httpcall.At(network, address)}
	c.Transport.DisableCompression = true
	return c
}

// create returns the path of the new container.
func (c client) create(ctx context.Context) (path string, err error) {
	var made struct{ ID string }
	err = c.JSON(ctx, http.MethodPost, "/containers/create", json.RawMessage(createBody), &made)
	return "/containers/" + made.ID, err
}

func (c client) remove(ctx context.Context, path string) error {
	return c.JSON(ctx, http.MethodDelete, path+"?force=1", nil, nil)
}

// cycle creates and removes a container, and returns the duration of the creation.
func (c client) cycle(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	path, err := c.create(ctx)
	took := time.Since(began)
	if err != nil {
		return took, err
	}
	return took, c.remove(ctx, path)
}

// schedulingDelay creates a container and returns the time from the request to the creation time
// that its engine reports. It removes the container.
func (c client) schedulingDelay(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	path, err := c.create(ctx)
	if err != nil {
		return 0, err
	}
	var shown struct{ Created time.Time }
	if err := c.JSON(ctx, http.MethodGet, path+"/json", nil, &shown); err != nil {
		return 0, err
	}
	return shown.Created.Sub(began), c.remove(ctx, path)
}

// percentile returns the p-th percentile in milliseconds.
func percentile(times []time.Duration, p float64) float64 {
	return 1000 * figures.Quantile(times, p/100).Seconds()
}
