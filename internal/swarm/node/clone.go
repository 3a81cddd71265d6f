package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// A clone reports itself to the managers every cloneInterval. They forget it after cloneMemory.
	cloneInterval = 5 * time.Second
	cloneMemory   = 3 * cloneInterval
	cloneRemedy   = `Run "docker swarm leave --force" on the clone, and join it again as a new node.`
)

// isClone reports whether this machine was refused as a clone. That lasts until it leaves the swarm:
// otherwise it would replace the original at that one's next restart.
func (f folder) isClone() bool {
	_, err := os.Stat(f.path(cloneFile))
	return err == nil
}

// hasTwin reports whether another process answers as this node at the address that the swarm knows. It is
// called before the manager starts, because two Raft members with one ID could vote twice in a term.
func (m *membership) hasTwin(ctx context.Context) bool {
	id := m.identity.Subject().NodeID
	for _, p := range m.remotes.List() {
		if p.GetNodeId() == id {
			r, err := m.announce(ctx, p.GetAddr(), id, announcement{})
			return err == nil && r.Instance != m.node.instance
		}
	}
	return false
}

// standDown is all that a clone does: it removes the tasks that were copied with it, and reports itself to
// the managers until ctx is done.
func (m *membership) standDown(ctx context.Context) {
	if err := durable.WriteFile(m.node.folder.path(cloneFile), nil, 0o600); err != nil {
		m.log.Warn("cannot record that this machine is a clone; it will be checked again at the next start", "err", err)
	}
	id := m.identity.Subject().NodeID
	cause := fmt.Sprintf("This machine is a clone: another one with the same state directory is node %s, "+
		"so this one runs no tasks.", id)
	m.node.fail(fmt.Errorf("%w: run \"docker swarm leave --force\" here, and join again", agent.ErrClone))
	m.node.cfg.Findings.Replace("clone", finding.Finding{Check: finding.Identity, Cause: cause, Remedy: cloneRemedy})
	defer m.node.cfg.Findings.Replace("clone")
	var removal sync.WaitGroup
	defer removal.Wait()
	removal.Go(func() {
		for m.node.removeTasks() != nil { // it logs its errors
			if backoff.Sleep(ctx, cloneInterval) != nil {
				return
			}
		}
	})
	for managers := m.remotes.List(); ctx.Err() == nil; {
		forEach(len(managers), func(i int) {
			_, _ = m.announce(ctx, managers[i].GetAddr(), ca.ManagerName, announcement{Clone: true}) // repeated
		})
		_ = backoff.Sleep(ctx, cloneInterval)
	}
}

// wasRefused reports whether the membership's context has ended because this machine is a clone.
func wasRefused(ctx context.Context) bool { return errors.Is(context.Cause(ctx), agent.ErrClone) }

// cloneReports are the clones that have reported to this node's manager. A node can report only itself.
type cloneReports struct {
	mu     sync.Mutex // guards byNode
	byNode map[string]cloneReport
}

type cloneReport struct {
	finding finding.Finding
	at      time.Time
}

// onClone records that the machine at host is a clone of a node.
func (m *membership) onClone(nodeID, host string) {
	own := m.ownManager()
	if own == nil {
		return
	}
	original := own.Store().View().Nodes.Get(nodeID)
	if original == nil {
		return
	}
	name := cmp.Or(original.GetDescription().GetHostname(), nodeID)
	f := finding.Finding{
		Check: finding.Identity, Node: name, Remedy: cloneRemedy,
		Cause: fmt.Sprintf("The machine at %s is a clone of node %s (%s), and is refused.", host, name, nodeID),
	}
	m.clones.mu.Lock()
	defer m.clones.mu.Unlock()
	if m.clones.byNode == nil {
		m.clones.byNode = map[string]cloneReport{}
	}
	m.clones.byNode[nodeID] = cloneReport{f, time.Now()}
}

// postClones keeps the findings about reported clones up to date until ctx is done.
func (m *membership) postClones(ctx context.Context) {
	defer m.node.cfg.Findings.Replace("clones")
	for backoff.Sleep(ctx, time.Second) == nil {
		var all []finding.Finding
		m.clones.mu.Lock()
		maps.DeleteFunc(m.clones.byNode, func(_ string, r cloneReport) bool { return time.Since(r.at) > cloneMemory })
		for _, id := range slices.Sorted(maps.Keys(m.clones.byNode)) {
			all = append(all, m.clones.byNode[id].finding)
		}
		m.clones.mu.Unlock()
		m.node.cfg.Findings.Replace("clones", all...)
	}
}
