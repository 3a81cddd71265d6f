// Package virtualengine measures `skep manage` in front of many simulated engines and compares the
// figures with their goals. With -check it fails if a goal is missed.
//
// It runs the simulator as a separate process, whose resource usage is not counted, and skep.
// Both processes end with it in any case.
//
// The figures, apart from what their names say:
//
//   - ready: from the start of the process until /info shows every engine as healthy, with all
//     containers
//   - memory: VmRSS of the manager; the highest is VmHWM
//   - requests: all clients send them without a pause, on connections that are kept
//   - inspect: the 99th percentile through skep, less that of the engines themselves
//   - scheduling delay: from a client's request until the container's Created time at the engine. A
//     create takes longer: skep answers when the container is in its own lists
//
// On few processors, the clients keep all of them busy, and percentiles above the median are mostly
// the wait for a processor.
package virtualengine

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/testing/simengine"
)

// bench measures one manager, one figure after the other.
type bench struct {
	*scenario.Env
	fleet           simengine.FleetConfig
	clients, cycles int
	duration, idle  time.Duration
	profiles        string
	json, check     bool

	manager     *process.Process
	began       time.Time // when the manager was started
	socket, tcp client    // of the manager
	engines     []string  // their addresses
	report      *report
}

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	fleetFlags(flags, &b.fleet)
	scenario.CountVar(flags, &b.clients, "clients", 10, "concurrent clients")
	flags.IntVar(&b.cycles, "cycles", 10_000, "create/remove cycles for the memory series; 0 skips it")
	flags.DurationVar(&b.duration, "duration", 10*time.Second, "duration of each measurement")
	flags.DurationVar(&b.idle, "idle", 30*time.Second, "duration of the idle measurement; 0 skips it")
	env.SkepFlag(flags)
	flags.StringVar(&b.profiles, "profiles", "", "write a CPU profile of skep for each part to this directory")
	flags.BoolVar(&b.json, "json", false, "write the figures as JSON")
	flags.BoolVar(&b.check, "check", false, "exit with status 1 when a goal is missed")
	return b.measure
}

// errMissed means that a goal was missed with -check; the table has the details.
var errMissed = errors.New("at least one goal is missed")

func (b *bench) measure(ctx context.Context) error {
	if b.fleet.Containers < b.fleet.Engines {
		return errors.New("give at least as many containers as engines")
	}
	simulator, err := process.Start(exec.Command(b.Self, "simulated-engines", "-engines", strconv.Itoa(b.fleet.Engines),
		"-containers", strconv.Itoa(b.fleet.Containers), "-latency", b.fleet.Latency.String()), b.Dir)
	if err != nil {
		return err
	}
	defer simulator.Stop()
	addresses, err := simulator.AwaitLine(ctx, "engines:")
	if err != nil {
		return err
	}
	b.engines = strings.Fields(addresses)
	b.report = &report{
		Engines: b.fleet.Engines, Containers: b.fleet.Containers, Clients: b.clients,
		Processors: runtime.NumCPU(), LoadBefore: process.LoadAverage(),
	}
	if err := b.startManager(); err != nil {
		return fmt.Errorf("start skep: %w", err)
	}
	defer b.manager.Stop()
	if err := b.run(ctx); err != nil {
		return b.manager.Explain(err)
	}
	b.report.LoadAfter = process.LoadAverage()
	if b.json {
		enc := json.NewEncoder(os.Stdout)
		enc.SetIndent("", "  ")
		if err := enc.Encode(b.report); err != nil {
			return err
		}
	} else {
		b.report.print(os.Stdout)
	}
	if b.check && b.report.Missed > 0 {
		return errMissed
	}
	return nil
}
