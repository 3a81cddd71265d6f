package model

import (
	"slices"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// StackData sums up the data of a stack.
type StackData struct {
	// Homes has the hostnames of the nodes with its data, sorted.
	Homes []string
	// Standby is the one with the oldest data, or nil.
	Standby *volumestatus.Standby
	// Lost has one volume for each different problem that keeps tasks from their data.
	Lost []*volumestatus.Volume
	// CanFailOver is set if the managers offer a failover. That of a directory needs an admin.
	CanFailOver bool
}

// DataOf returns the data that belongs to a stack and that services mount.
func (v *View) DataOf(stack string) (d StackData) {
	for _, volume := range v.Volumes {
		s := volume.Status
		if s == nil || s.Stack != stack || s.Current == nil || len(s.Services) == 0 {
			continue
		}
		d.Homes = append(d.Homes, s.Current.Node.String())
		if s.Standby.HasCopy() && (d.Standby == nil || s.Standby.Time.Before(d.Standby.Time)) {
			d.Standby = s.Standby
		}
		if s.IsLost() && !slices.ContainsFunc(d.Lost, func(o *volumestatus.Volume) bool { return o.Problem() == s.Problem() }) {
			d.Lost = append(d.Lost, s)
		}
		if s.Standby != nil && s.Ways.Has(volumestatus.Failover) {
			d.CanFailOver = v.User.IsAdmin() || !slices.ContainsFunc(s.Standby.Volumes, localvolume.IsDirectory)
		}
	}
	d.Homes = slices.Compact(slices.Sorted(slices.Values(d.Homes)))
	return d
}
