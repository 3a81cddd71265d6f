package dataspec

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file migrates the services that version 0.3.0 has stored.

// A pin is the constraint by which skep deploy 0.3.0 keeps a service with its paths.
const pinPrefix = "node.hostname=="

// Unpin returns the spec of Unpinned, and stores its records.
func Unpin(tx *store.Tx, settings localvolume.Settings, spec *swarmv1.ServiceSpec) (*swarmv1.ServiceSpec, error) {
	spec, volumes := Unpinned(tx.View, settings, spec)
	for _, r := range volumes {
		if err := records.Put(tx, r); err != nil {
			return nil, err
		}
	}
	return spec, nil
}

// Unpinned returns a copy of a spec that has skeplabel.DataPaths in place of its pin, and records on the pinned node for
// the paths without a home. It returns spec itself if that has no pin, or if records cannot replace the pin.
func Unpinned(
	v *store.View, settings localvolume.Settings, spec *swarmv1.ServiceSpec,
) (_ *swarmv1.ServiceSpec, volumes []*localvolume.Record) {
	if spec.GetAnnotations().GetLabels()[skeplabel.PinnedLabel] == "" {
		return spec, nil
	}
	s := &swarmv1.Service{Spec: proto.CloneOf(spec)}
	hostname, paths := takePin(v, s)
	n, _ := records.FindNode(v, hostname) // nil if it was removed
	// A node that is too old cannot identify a single file. But one that is down may never be upgraded.
	awaitsUpgrade := !tasks.NodeDown(n) && extension.IsTooOld(n)
	if len(paths) == 0 || awaitsUpgrade || !settings.Waits(s) {
		return spec, nil
	}
	furtherReplica := localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)+1)
	for _, path := range paths {
		r := cmp.Or(records.Get(v, path), &localvolume.Record{Name: path, State: localvolume.New})
		isBound := slices.ContainsFunc(furtherReplica, func(m localvolume.Mount) bool { return m.Name == path && m.NeedsHome })
		// Two projects can have the same path on two nodes, and a record has only one home.
		isForeign := r.Stack != "" && r.Stack != records.StackOf(s) && r.Node.Hostname != hostname
		startsAgain := r.State == localvolume.GivenUp && n != nil && r.CopyOn(n.GetId()) == nil
		switch {
		case !isBound, isForeign, r.NeverHadHome() && n == nil:
			return spec, nil
		case r.NeverHadHome(), startsAgain:
			r.Place(localvolume.NodeOf(n), false)
			r.Reserved = true
			r.Stack = records.StackOf(s)
			volumes = append(volumes, r)
		}
	}
	return s.GetSpec(), volumes
}

// takePin replaces the pin of s by the paths that it stands for: those of a project on a node, and those in or around
// a directory that the stack writes to. It returns no paths if a user has removed the pin.
func takePin(v *store.View, s *swarmv1.Service) (hostname string, paths []string) {
	var pins []string
	for _, place := range localvolume.ProjectPlaces(s.GetSpec()) {
		if place.Node != "" {
			paths = append(paths, place.Source)
			pins = append(pins, pinPrefix+place.Node)
		}
	}
	// A deploy creates services one by one, so only this label may know of a writer yet.
	written := skeplabel.LinkedVolumes(s.GetSpec().GetAnnotations())
	for _, other := range append(slices.Collect(v.Services.All()), s) {
		for _, m := range localvolume.MountsOfSlot(other, localvolume.FirstSlot(other)) {
			if m.WritesAtHome() && records.StackOf(other) == records.StackOf(s) {
				written = append(written, m.Name)
			}
		}
	}
	for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
		overlaps := slices.ContainsFunc(written, func(name string) bool { return localvolume.Overlap(name, m.Name) })
		if overlaps && localvolume.IsDirectory(m.Name) && !localvolume.IsOfSystem(m.Name) {
			paths = append(paths, m.Name)
		}
	}
	labels := s.GetSpec().GetAnnotations().GetLabels()
	placement := s.GetSpec().GetTask().GetPlacement()
	delete(labels, skeplabel.PinnedLabel)
	delete(labels, skeplabel.LinkedLabel) // it repeats the pin
	for _, path := range paths {
		skeplabel.DataPaths.Add(labels, path)
	}
	for i, c := range slices.Backward(placement.GetConstraints()) { // the pin follows the user's constraints
		if strings.HasPrefix(c, pinPrefix) && (pins == nil || slices.Contains(pins, c)) {
			placement.Constraints = slices.Delete(placement.Constraints, i, i+1)
			return strings.TrimPrefix(c, pinPrefix), skeplabel.DataPaths.In(labels)
		}
	}
	return "", nil
}
