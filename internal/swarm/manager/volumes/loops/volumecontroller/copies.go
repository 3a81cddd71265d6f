package volumecontroller

import (
	"cmp"
	"context"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// updateCopies follows the machines of the copies that are not current, and drops those that have no data. The choices
// for an ambiguous volume stay, because one of them may be on a disk that is not mounted.
func (v *volume) updateCopies(ctx context.Context, r *localvolume.Record) {
	copies := r.Copies
	r.Copies = nil
	for _, c := range copies {
		c.Node = v.presentNode(c.Node)
		id := c.Node.ID
		if c.IsRenamed && !v.isGone(ctx, c) {
			r.AddCopy(c)
		}
		if c.IsRenamed || id == r.Node.ID {
			continue
		}
		isRetired := v.retire(ctx, &c)
		a := v.ask(ctx, id)
		isSeparate := c.Origin == localvolume.Separate && a.Exists
		mayGetData := !isRetired || len(records.Occupants(v.view, id, v.name)) > 0 || isSeparate
		if mayGetData || r.State == localvolume.Ambiguous || !v.isEmpty(ctx, id, a) {
			if c.Place == "" && a.Exists && isRetired {
				c.Place = v.placeOn(ctx, id)
			}
			r.AddCopy(c)
		}
		if a.Writer != "" {
			r.MarkWritten(id)
		}
	}
}

// retire makes the node of a copy forget its token, so that no outdated record or task matches it, and ends an
// installation that may be under way. It reports whether both are done.
func (v *volume) retire(ctx context.Context, c *localvolume.Copy) bool {
	discard := func(ctx context.Context) error { return v.engines.Discard(ctx, c.Node.ID, v.name, c.Attempt) }
	if c.Requested && v.call(ctx, c.Node.ID, discard) == answered {
		c.Requested, c.Attempt = false, ""
	}
	retire := func(ctx context.Context) error { return v.engines.Retire(ctx, c.Node.ID, v.name, c.Token) }
	if c.Token != "" && (localvolume.IsDirectory(v.name) || v.call(ctx, c.Node.ID, retire) == answered) {
		c.Token = ""
	}
	return !c.Requested && c.Token == ""
}

// presentNode returns the current node of a machine that has joined again or was taken over, or else the recorded one.
func (v *volume) presentNode(recorded localvolume.Node) localvolume.Node {
	if n := cmp.Or(records.RejoinedAs(v.view, recorded), v.view.Nodes.Get(records.Successor(v.view, recorded.ID))); n != nil {
		return localvolume.NodeOf(n)
	}
	return recorded
}

// placeOn returns the path of the volume's files on a node, or else its name. It returns "" if the node does not answer.
func (v *volume) placeOn(ctx context.Context, nodeID string) (place string) {
	v.call(ctx, nodeID, func(ctx context.Context) error {
		usage, err := v.engines.Usage(ctx, nodeID, v.name, 1)
		if err == nil {
			place = cmp.Or(usage.Path, v.name)
		}
		return err
	})
	return place
}

// isGone reports whether the node of a renamed copy confirms that it no longer has the files.
func (v *volume) isGone(ctx context.Context, c localvolume.Copy) (isEmpty bool) {
	reach := v.call(ctx, c.Node.ID, func(ctx context.Context) (err error) {
		isEmpty, err = v.engines.IsEmpty(ctx, c.Node.ID, c.Place)
		return err
	})
	return reach == answered && isEmpty
}

// hasPathWithLostWrites reports whether a path has the writes that a failover has lost. That is a fault until a user deletes
// the path, and no event tells of that. r may be nil.
func (v *volume) hasPathWithLostWrites(r *localvolume.Record) bool {
	return r != nil && slices.ContainsFunc(r.Copies, func(c localvolume.Copy) bool {
		return localvolume.IsDirectory(c.Place) && records.HasLostWrites(v.view, r, &c)
	})
}
