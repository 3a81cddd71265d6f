// Package ui measures what skep ui costs a manager while it measures the use of containers.
//
// It starts a lab with one manager and one worker of skep, and a service with idle tasks. It then reads
// the processor time of skep and of the engine (dockerd, containerd and its shims) on both machines: without
// skep ui, with it, and with its first page open, which lets skep doctor examine the swarm.
//
// The goal is less than 2 % of one processor more on the manager, for 200 tasks. From 20 tasks on, the rate of
// requests is the same. The lab is removed at the end.
package ui

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// settleTime is the time between a change and the next measurement.
	settleTime = 10 * time.Second
	// reloadInterval is how often the first page is requested, as a browser receives it while nothing changes.
	reloadInterval = 30 * time.Second
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	flags.IntVar(&b.tasks, "tasks", 200, "number of tasks, at most 360")
	flags.DurationVar(&b.duration, "time", 2*time.Minute, "length of each measurement")
	env.SkepFlag(flags)
	return b.run
}

type bench struct {
	*scenario.Env
	tasks    int
	duration time.Duration
	swarm    *labswarm.Swarm
	browser  *httpcall.Client
	table    figures.Table
}

func (b *bench) run(ctx context.Context) error {
	if b.tasks < 2 || b.duration < reloadInterval {
		return fmt.Errorf("-tasks must be at least 2, and -time at least %s", reloadInterval)
	}
	return labswarm.Run(ctx, b.Env, labswarm.Config{Managers: 1, Workers: 1, Hello: true}, b.compare)
}

func (b *bench) compare(ctx context.Context, s *labswarm.Swarm) error {
	b.swarm = s
	_, err := s.Docker(ctx, "service", "create", "--quiet", "--name", "idle", "--no-resolve-image",
		"--replicas", strconv.Itoa(b.tasks), "--entrypoint", labswarm.Program, labswarm.Image)
	if err != nil {
		return err
	}
	b.table = figures.NewTable(os.Stdout, fmt.Sprint(b.tasks, " tasks"),
		"manager's skep", "its engine", "worker's skep", "its engine")
	if err := b.measure(ctx, "without `skep ui`", ""); err != nil {
		return err
	}
	ui, err := s.StartDaemon(lab.Hub, b.Skep, "ui", "--host", s.Manager().DaemonHost(), "--no-browser")
	if err != nil {
		return err
	}
	if err := b.measure(ctx, "with `skep ui`", ""); err != nil {
		return err
	}
	home, err := b.logIn(ctx, ui)
	if err != nil {
		return err
	}
	if err := b.measure(ctx, "with its first page open", home); err != nil {
		return err
	}
	page, err := b.browser.Get(ctx, home+"services/idle")
	if want := fmt.Sprintf("by %d containers", b.tasks); err == nil && strings.Count(string(page), want) != 2 {
		return errors.New("skep ui has not measured all tasks, so the figures are too low")
	}
	return err
}

// logIn opens the link that skep ui has printed, and returns the path of the first page.
func (b *bench) logIn(ctx context.Context, ui *process.Process) (home string, err error) {
	link, err := ui.AwaitLine(ctx, "http://")
	if err != nil {
		return "", err
	}
	host, query, _ := strings.Cut(link, "/")
	address, err := netip.ParseAddrPort(host)
	if err != nil {
		return "", err
	}
	b.browser = b.swarm.HTTP("http", address)
	if b.browser.Jar, err = cookiejar.New(nil); err != nil {
		return "", err
	}
	header, err := b.browser.Do(ctx, http.MethodGet, "/"+query, nil, io.Discard)
	_, home, _ = strings.Cut(header.Get("Refresh"), "url=")
	return home, err
}

// measure prints a row. Meanwhile it requests a page at intervals, unless its path is empty.
func (b *bench) measure(ctx context.Context, name, page string) error {
	if err := backoff.Sleep(ctx, settleTime); err != nil {
		return err
	}
	before, err := b.swarm.Processes()
	if err != nil {
		return err
	}
	began := time.Now()
	for time.Since(began) < b.duration {
		if page != "" {
			if _, err := b.browser.Get(ctx, page); err != nil {
				return err
			}
		}
		if err := backoff.Sleep(ctx, min(reloadInterval, b.duration-time.Since(began))); err != nil {
			return err
		}
	}
	after, err := b.swarm.Processes()
	if err != nil {
		return err
	}
	var columns [4]time.Duration
	for pid, p := range after {
		column := 2 * p.Node
		if exe, _ := p.Executable(); filepath.Base(exe) != filepath.Base(b.Skep) {
			column++
		}
		columns[column] += p.Processor - before[pid].Processor
	}
	cells := []string{name}
	for _, used := range columns {
		cells = append(cells, fmt.Sprintf("%.2f %%", 100*used.Seconds()/time.Since(began).Seconds()))
	}
	b.table.Row(cells...)
	return nil
}
