// Package volumes measures `skep volume move` beside tar, and the memory that a move takes.
//
// It starts a lab of three machines, each with a Docker Engine and a `skep daemon`. A volume moves from one worker
// to the other, through the leader. tar copies the same files between the same machines over TLS: through a relay
// on the leader's machine, and directly. Like a move, it keeps attributes and holes, and ends with a sync of the
// target's file system. Unlike a move, it verifies nothing. The files are in the source's page cache, and no task
// runs, so the figures do not include stopping and starting one.
//
// The goal for large files is at most 1.5 times the time of tar through the relay. The lab is removed at the end.
package volumes

import (
	"context"
	"flag"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of measurements of each path")
	scenario.CountVar(flags, &b.size, "size", 1024, "MiB in large files; a quarter of it is measured too")
	scenario.CountVar(flags, &b.files, "files", 100_000, "number of small files; a quarter of it is measured too")
	env.SkepFlag(flags)
	cfg := labswarm.Config{Managers: 1, Workers: 2, Hello: true}
	return func(ctx context.Context) error { return labswarm.Run(ctx, env, cfg, b.run) }
}

type bench struct {
	*scenario.Env
	runs, size, files int

	swarm                  *labswarm.Swarm
	leader, source, target *labswarm.Node
}

func (b *bench) run(ctx context.Context, s *labswarm.Swarm) error {
	b.swarm = s
	b.leader, b.source, b.target = s.Nodes[0], s.Nodes[1], s.Nodes[2]
	if err := s.StartServer(ctx, b.target, "volumes-receive", address(b.target)); err != nil {
		return err
	}
	if err := s.StartServer(ctx, b.leader, "relay", address(b.leader), address(b.target)); err != nil {
		return err
	}
	return b.compare(ctx)
}

// address returns where a node listens for tar.
func address(n *labswarm.Node) string { return n.At(2400).String() }
