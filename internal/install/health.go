package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/finding"
)

const (
	// healthTimeout is how long the swarm may take to become healthy, and pollInterval the pause between two looks at it.
	healthTimeout = 2 * time.Minute
	pollInterval  = time.Second
	// settleTime is the time after which a member that has restarted is checked once more. A new version may fail only when
	// it has got its work.
	settleTime = 5 * time.Second
)

// awaitReturn waits until a member that has restarted answers, and the swarm is healthy with it.
func (r run) awaitReturn(ctx context.Context, step *Step) error {
	return awaitTwice(ctx, func(ctx context.Context) error {
		if err := step.Host.readSwarmInfo(ctx); err != nil {
			return fmt.Errorf("skep does not answer: %w", err)
		}
		if step.Host.Swarm.LocalNodeState == swarm.LocalNodeStateLocked {
			return errLocked
		}
		return r.checkHealth(ctx)
	})
}

// awaitTwice waits until a check succeeds, and again after settleTime.
func awaitTwice(ctx context.Context, check func(context.Context) error) error {
	if err := await(ctx, check); err != nil {
		return err
	}
	if err := backoff.Sleep(ctx, settleTime); err != nil {
		return err
	}
	return await(ctx, check)
}

func (r run) awaitHealth(ctx context.Context) error {
	if err := await(ctx, r.checkHealth); err != nil {
		return fmt.Errorf("the swarm is not healthy: %w", err)
	}
	return nil
}

// checkHealth returns an error unless all nodes are up and have their roles, and the doctor finds that their engines, the
// managers and the paths between the machines work. The faults of stacks do not count: an upgrade may be what mends them.
//
// The list of nodes alone is not enough. It shows a node as ready for some seconds after its skep has stopped.
func (r run) checkHealth(ctx context.Context) error {
	report, err := r.Manager.Host.API.Doctor(ctx)
	if err != nil {
		return fmt.Errorf("%s does not examine the swarm: %w", r.Manager.Name, err)
	}
	blocking := []finding.Check{finding.Node, finding.Quorum, finding.Engine, finding.Path}
	for _, f := range report.Findings {
		if slices.Contains(blocking, f.Check) {
			return describeFault(f)
		}
	}
	for _, n := range report.Nodes {
		if !n.Examined {
			return fmt.Errorf("%s does not answer the managers", words.Printable(n.Hostname))
		}
	}
	nodes, err := r.listNodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		isReachable := n.ManagerStatus != nil && n.ManagerStatus.Reachability == swarm.ReachabilityReachable
		if n.Status.State != swarm.NodeStateReady {
			return fmt.Errorf("%s is not ready", nodeName(n))
		}
		if n.Spec.Role == swarm.NodeRoleManager && !isReachable {
			return fmt.Errorf("the other managers do not reach %s", nodeName(n))
		}
	}
	return nil
}

func describeFault(f finding.Finding) error {
	text := f.Cause + " " + f.Remedy
	if !strings.Contains(text, f.Node) {
		text = f.Node + ": " + text
	}
	return errors.New(words.Printable(text))
}

// await repeats a call until it succeeds. After healthTimeout, it returns the last error.
func await(ctx context.Context, call func(context.Context) error) error {
	deadline := time.Now().Add(healthTimeout)
	for {
		callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := call(callCtx)
		cancel()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
