// Package images measures how long an image takes from one node to the others without a registry.
//
// It starts a lab with one manager of skep. One worker holds an image of random bytes, and the other nodes get it in
// two ways, which take turns: with docker load of the same file on all at once, and for the tasks of a global service.
// Each way is timed until a container of the image runs on all of them. A last row has the export alone, which only
// the service needs. The table has the median, the shortest and the longest time; the median processor time of all
// skep daemons and of all engines; and the most bytes that the holder's network device has sent, as a multiple of
// the image's size.
//
// The goal is at most 1.3 times the time of docker load, with at most three sends. The lab needs free disk space of
// three times the image's size for each node, and is removed at the end.
package images

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

const (
	image   = "large:1"
	program = "/hello"
	name    = "large" // of the service and the containers
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of measurements of each way")
	scenario.CountVar(flags, &b.megabytes, "size", 500, "size of the image in MB")
	scenario.CountVar(flags, &b.nodes, "nodes", 8, "number of nodes that get the image")
	flags.BoolVar(&b.onManager, "on-manager", false, "let the manager hold the image, and not a worker")
	env.SkepFlag(flags)
	return b.run
}

type bench struct {
	*scenario.Env
	runs, megabytes, nodes int
	onManager              bool

	swarm     *labswarm.Swarm
	holder    *labswarm.Node
	receivers []*labswarm.Node
	archive   string // the path of the image's file
	size      int64  // of that file
	id        string // of the image
}

func (b *bench) run(ctx context.Context) error {
	if err := b.checkSpace(b.Dir); err != nil {
		return err
	}
	return labswarm.Run(ctx, b.Env, labswarm.Config{Managers: 1, Workers: b.nodes}, b.compare)
}

func (b *bench) compare(ctx context.Context, s *labswarm.Swarm) error {
	b.swarm = s
	rows := []*row{
		{name: "`docker load` and `docker run`", start: b.loadAndRun, stop: b.removeContainers},
		{name: "`docker service create`", start: b.createService, stop: b.removeService},
		{name: "of that, `docker save` on the holder", start: b.save},
	}
	for range b.runs {
		// Each run has a new image: the manager keeps the archive of the last one for a while.
		if err := b.writeImage(ctx, b.Dir); err != nil {
			return err
		}
		if err := b.loadOnHolder(ctx); err != nil {
			return err
		}
		for _, r := range rows {
			if err := b.measure(ctx, r); err != nil {
				return fmt.Errorf("%s: %w", r.name, err)
			}
		}
	}
	b.print(rows)
	return nil
}

func (b *bench) checkSpace(dir string) error {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return err
	}
	free, needed := int(disk.Bavail*uint64(disk.Bsize)/1e6), b.megabytes*(3*(b.nodes+1)+b.runs)
	if free < needed {
		return fmt.Errorf("%s has %d MB free, and %d MB are needed; set TMPDIR, or lower -size", dir, free, needed)
	}
	return nil
}

func (b *bench) writeImage(ctx context.Context, dir string) error {
	hello, err := b.swarm.Build(ctx, labswarm.HelloPackage)
	if err != nil {
		return err
	}
	random := make([]byte, max(0, b.megabytes*1e6-len(hello)))
	if _, err := rand.Read(random); err != nil {
		return err
	}
	b.archive, b.size = filepath.Join(dir, "image.tar"), int64(len(hello)+len(random))
	return labtest.SaveImage(b.archive, map[string][]byte{program[1:]: hello, "random": random}, image)
}

// loadOnHolder loads the image on one node, and makes the managers accept it.
func (b *bench) loadOnHolder(ctx context.Context) (err error) {
	machines, i := slices.Clone(b.swarm.Nodes), 1
	if b.onManager {
		i = 0
	}
	b.holder = machines[i]
	b.receivers = slices.Delete(machines, i, i+1)
	if err := b.swarm.Lab.Load(ctx, b.archive, b.holder.Name); err != nil {
		return err
	}
	b.id, err = b.swarm.Docker(ctx, "-H", b.holder.Host(), "image", "inspect", "--format", "{{.Id}}", image)
	if err != nil {
		return err
	}
	return b.swarm.RetryDocker(ctx, "tag", b.id, image)
}

func (b *bench) loadAndRun(ctx context.Context) error {
	return labswarm.OnEach(b.receivers, func(m *labswarm.Node) error {
		if err := b.docker(ctx, m, "load", "--quiet", "--input", b.archive); err != nil {
			return err
		}
		return b.docker(ctx, m, "run", "--detach", "--name", name, image, program)
	})
}

func (b *bench) removeContainers(ctx context.Context) error {
	err := labswarm.OnEach(b.receivers, func(m *labswarm.Node) error { return b.docker(ctx, m, "rm", "--force", name) })
	if err != nil {
		return err
	}
	return b.removeImages(ctx)
}

func (b *bench) createService(ctx context.Context) error {
	_, err := b.swarm.Docker(ctx, "service", "create", "--detach", "--no-resolve-image", "--name", name,
		"--mode", "global", "--constraint", "node.hostname!="+b.holder.Name, image, program)
	if err != nil {
		return err
	}
	return b.swarm.AwaitTasks(ctx, b.nodes, name)
}

func (b *bench) removeService(ctx context.Context) error {
	if _, err := b.swarm.Docker(ctx, "service", "rm", name); err != nil {
		return err
	}
	return b.removeImages(ctx)
}

// removeImages removes the image from the receivers, once its containers are gone.
func (b *bench) removeImages(ctx context.Context) error {
	return labswarm.OnEach(b.receivers, func(m *labswarm.Node) error {
		return b.swarm.RetryDocker(ctx, "-H", m.Host(), "rmi", b.id)
	})
}

// save exports the image, and discards the archive.
func (b *bench) save(ctx context.Context) error {
	return b.swarm.Lab.Command(ctx, lab.Hub, "docker", "-H", b.holder.Host(), "save", b.id).Run()
}

// docker runs a command on a machine's own engine.
func (b *bench) docker(ctx context.Context, m *labswarm.Node, args ...string) error {
	_, err := b.swarm.Docker(ctx, append([]string{"-H", m.Host()}, args...)...)
	return err
}
