// Package autoscaler adapts the number of replicas of services to the use of their tasks. It runs on the
// leader.
package autoscaler

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// interval is the time between two measurements.
	interval = 10 * time.Second
	// warmUp is how long a task must have run to be measured: programs often need more when they start.
	warmUp = 30 * time.Second
	// maxMeasured limits the tasks of a service that are measured, and maxConcurrent the requests at a
	// time.
	maxMeasured   = 20
	maxConcurrent = 16
	// patience is how long a node may take to answer.
	patience = 5 * time.Second
)

// Usage is what a task has used.
type Usage struct {
	CPU    time.Duration // processor time since its start
	Memory int64         // bytes, now
}

// MeasureFunc returns the use of a running task.
type MeasureFunc func(context.Context, *swarmv1.Task) (Usage, error)

// Config configures an Autoscaler. Logger is optional.
type Config struct {
	Store   *store.Store
	Measure MeasureFunc
	Logger  *slog.Logger
}

// Autoscaler adapts the replicas of services.
type Autoscaler struct {
	cfg       Config
	histories map[string]*history // by service ID
	samples   map[string]sample   // by task ID
}

type sample struct {
	at  time.Time
	cpu time.Duration
}

// New returns an Autoscaler. It does nothing until Run is called.
func New(cfg Config) *Autoscaler {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Autoscaler{cfg: cfg}
}

// Run scales services until ctx is done. It begins without a history each time.
func (a *Autoscaler) Run(ctx context.Context) error {
	a.histories, a.samples = map[string]*history{}, map[string]sample{}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		if err := a.scaleAll(ctx); err != nil {
			return err
		}
	}
}

func (a *Autoscaler) scaleAll(ctx context.Context) error {
	histories, samples := map[string]*history{}, map[string]sample{}
	for s := range a.cfg.Store.View().Services.All() {
		p := skeplabel.AutoscaleOf(s.GetSpec())
		if p == nil {
			continue
		}
		h := a.histories[s.GetId()]
		if h == nil {
			h = &history{}
		}
		histories[s.GetId()] = h
		work := panics.Work{Name: "scale a service", Object: s.GetSpec().GetAnnotations().GetName()}
		err := panics.Try(ctx, work, func(ctx context.Context) error { return a.scale(ctx, s, p, h, samples) })
		if err != nil && !panics.Is(err) {
			return err
		}
	}
	a.histories, a.samples = histories, samples
	return nil
}

// scale measures a service and changes its replicas if needed. It adds the measurements to samples.
func (a *Autoscaler) scale(
	ctx context.Context, s *swarmv1.Service, p *skeplabel.ScalingPolicy, h *history, samples map[string]sample,
) error {
	replicas := s.GetSpec().GetReplicated().GetReplicas()
	to, why := p.Clamp(replicas), "outside of the range "+s.GetSpec().GetAnnotations().GetLabels()[skeplabel.Autoscale]
	if to == replicas {
		c := takeCensus(s, a.cfg.Store.View().Tasks.ByService(s.GetId()), time.Now())
		cpu, memory, ok := a.measure(ctx, s, c.sample(), samples)
		if !ok {
			return nil
		}
		use := max(ratio(cpu, p.CPU), ratio(memory, p.Memory))
		to = h.decide(p, time.Now(), replicas, c.recommend(use))
		why = reason(p, cpu, memory)
		if c.broken > 0 {
			why += fmt.Sprintf("; %d of the replicas failed or cannot start", c.broken)
		}
	}
	if to == replicas {
		return nil
	}
	return a.setReplicas(ctx, s, to, why)
}

// setReplicas stores a number of replicas and the reason for it, unless the service was updated meanwhile. The
// status of its update, its previous spec and the versions of its specs belong to updates, and stay as they are.
func (a *Autoscaler) setReplicas(ctx context.Context, s *swarmv1.Service, to uint64, why string) error {
	message := extension.ScalingMessage(s.GetSpec().GetReplicated().GetReplicas(), to, why)
	var changed bool
	err := a.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		stored := tx.Services.Get(s.GetId())
		changed = stored.GetSpec() == s.GetSpec()
		if !changed {
			return nil
		}
		service := store.Copy(stored)
		service.Spec = skeplabel.WithReplicas(stored.GetSpec(), to)
		service.LastScaling = &swarmv1.Scaling{At: timestamppb.Now(), Message: message}
		return tx.Update(service)
	})
	if err == nil && changed {
		a.cfg.Logger.Info("service "+message, "service", s.GetSpec().GetAnnotations().GetName())
	}
	return err
}

func ratio(use, wanted float64) float64 {
	if wanted == 0 {
		return 0
	}
	return use / wanted
}

func reason(p *skeplabel.ScalingPolicy, cpu, memory float64) string {
	var parts []string
	for _, use := range []struct {
		of          string
		now, wanted float64
	}{{"CPU", cpu, p.CPU}, {"memory", memory, p.Memory}} {
		if use.wanted > 0 {
			parts = append(parts, fmt.Sprintf("tasks use %.0f%% of their %s, wanted are %.0f%%", 100*use.now, use.of, 100*use.wanted))
		}
	}
	return strings.Join(parts, "; ")
}

// measure returns the mean use of tasks since their last measurement, as shares of what each may use. It
// returns false if too few of them can be compared.
func (a *Autoscaler) measure(
	ctx context.Context, s *swarmv1.Service, warm []*swarmv1.Task, samples map[string]sample,
) (cpu, memory float64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var mu sync.Mutex // guards what follows, and samples
	var wg panics.WaitGroup
	measured := 0
	slots := make(chan struct{}, maxConcurrent)
	for _, t := range warm {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			used, err := a.cfg.Measure(ctx, t)
			now := time.Now()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				a.cfg.Logger.Debug("the use of a task is unknown", "task", t.GetId(), "err", err)
				return
			}
			samples[t.GetId()] = sample{now, used.CPU}
			if last, known := a.samples[t.GetId()]; known && used.CPU >= last.cpu {
				// During an update, a task may have other limits than its service.
				base := cmp.Or(skeplabel.MemoryBase(t.GetSpec()), skeplabel.MemoryBase(s.GetSpec().GetTask()), 1)
				cpu += float64(used.CPU-last.cpu) / float64(now.Sub(last.at)) / cpusOf(t.GetSpec())
				memory += float64(max(used.Memory, 0)) / float64(base)
				measured++
			}
		})
	}
	wg.Wait()
	n := math.Max(1, float64(measured))
	return cpu / n, memory / n, 2*measured > len(warm)
}
