package managers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
)

// The systems that are compared.
const (
	docker   = "docker"
	skep     = "skep"
	baseline = "baseline" // another build of skep
)

// trial starts new managers of one system, runs the load on them in a separate process, and stops
// them.
type trial struct {
	env      *scenario.Env
	systems  []string
	out      string // the directory for the results
	baseline string // the absolute path of that build
	managers int
	load     load
}

// newTrial defines the flags that compare and growth share.
func newTrial(flags *flag.FlagSet, env *scenario.Env) *trial {
	t := &trial{env: env, systems: []string{docker, skep}}
	env.SkepFlag(flags)
	scenario.CountVar(flags, &t.managers, "managers", 3, "number of managers, 1 or 3")
	flags.StringVar(&t.out, "out", ".", "the directory for the results")
	flags.Func("only", "measure only skep or docker", func(only string) error {
		if only == docker || only == skep {
			t.systems = []string{only}
		} else if only != "" {
			return errors.New("use skep or docker")
		}
		return nil
	})
	return t
}

const metricsPort = 9323

// run returns the measurements. Each manager has its own machine in a lab; for skep, the
// engine next to it is idle. The simulated nodes are in the LAN.
func (t *trial) run(ctx context.Context, system string) (seen result, err error) {
	cfg := labswarm.Config{Managers: t.managers, SwarmMode: system == docker}
	profiled := system == skep && t.load.profiles != ""
	if profiled {
		cfg.DaemonFlags = []string{"--insecure", "--metrics-addr", fmt.Sprint("0.0.0.0:", metricsPort)}
	}
	env := *t.env
	if system == baseline {
		env.Skep = t.baseline
	}
	err = labswarm.Run(ctx, &env, cfg, func(ctx context.Context, s *labswarm.Swarm) error {
		if system == docker && !t.load.bare {
			if err := enlargeIngress(ctx, s.Manager()); err != nil {
				return err
			}
		}
		var hosts, metrics []string
		for _, n := range s.Nodes {
			hosts = append(hosts, n.API.DaemonHost())
			if profiled {
				metrics = append(metrics, n.At(metricsPort).String())
			}
		}
		answer := filepath.Join(t.env.Dir, "result.json")
		args := []string{"load", "-H", strings.Join(hosts, ","), "-json", answer, "-metrics", strings.Join(metrics, ","), "-tidy=false"}
		loading := s.Lab.Command(ctx, lab.Hub, t.env.Self, append(args, t.load.args()...)...)
		loading.Stderr = os.Stderr
		loading.WaitDelay = time.Minute // after an interrupt, it has files to remove
		if err := loading.Run(); err != nil {
			return fmt.Errorf("load on the managers: %w", err)
		}
		return readJSON(answer, &seen)
	})
	return seen, err
}
