package model

import (
	"cmp"
	"slices"

	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// StackData sums up the data of a stack.
type StackData struct {
	// Homes has the hostnames of the nodes with its data, sorted.
	Homes []string
	// Copy is the standby with the oldest data, or nil. Uncopied has the names of the data without a complete copy.
	Copy     *volumestatus.Standby
	Uncopied []string
	// LacksLabel is set if no service asks for a standby of some of that data.
	LacksLabel bool
	// Lost has one volume for each different problem that keeps tasks from their data.
	Lost []*volumestatus.Volume
	// Forecast says what would become of the stack without each machine. It is nil if the leader is older.
	Forecast *forecast.Stack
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
		d.Forecast = cmp.Or(d.Forecast, s.Forecast)
		if !s.Standby.HasCopy() {
			d.Uncopied = append(d.Uncopied, s.Name)
			d.LacksLabel = d.LacksLabel || s.Standby == nil
		} else if d.Copy == nil || s.Standby.Time.Before(d.Copy.Time) {
			d.Copy = s.Standby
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

// BreaksPromise reports whether the stack asks for a failover, and would stay down without some machine.
func (d StackData) BreaksPromise() bool {
	isLasting := func(t forecast.Threat) bool { return !t.IsPending }
	return d.Forecast != nil && d.Forecast.AsksForFailover && len(d.Lost) == 0 && slices.ContainsFunc(d.Forecast.Threats(), isLasting)
}
