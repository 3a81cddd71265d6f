package virtualengine

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/testing/simengine"
)

func fleetFlags(flags *flag.FlagSet, cfg *simengine.FleetConfig) {
	scenario.CountVar(flags, &cfg.Engines, "engines", 1000, "simulated engines")
	flags.IntVar(&cfg.Containers, "containers", 30_000, "containers over all engines")
	flags.DurationVar(&cfg.Latency, "latency", 0, "delay of each engine's responses")
}

// Simulate is a helper that runs the simulated engines. It prints their addresses, and serves until it is terminated.
func Simulate(args []string) error {
	var cfg simengine.FleetConfig
	flags := flag.NewFlagSet("skep-bench simulated-engines", flag.ContinueOnError)
	fleetFlags(flags, &cfg)
	if err := flags.Parse(args); err != nil {
		return err
	}
	fleet, err := simengine.Listen(cfg)
	if err != nil {
		return err
	}
	fmt.Println("engines:", strings.Join(fleet.Addresses(), " "))
	fleet.Run(context.Background())
	return nil
}

// startManager starts skep on a unix socket and a loopback port.
func (b *bench) startManager() error {
	list := filepath.Join(b.Dir, "engines")
	if err := os.WriteFile(list, []byte(strings.Join(b.engines, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	socket := filepath.Join(b.Dir, "skep.sock")
	args := []string{"manage", "-H", "unix://" + socket, "-H", "tcp://" + port, "--state-dir", filepath.Join(b.Dir, "state")}
	if b.profiles != "" {
		args = append(args, "--metrics-addr", "unix://"+filepath.Join(b.Dir, metricsSocket))
	}
	b.socket, b.tcp, b.began = newClient("unix", socket), newClient("tcp", port), time.Now()
	b.manager, err = process.Start(exec.Command(b.Skep, append(args, "file://"+list)...), b.Dir)
	return err
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}
