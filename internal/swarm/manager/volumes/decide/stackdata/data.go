package stackdata

import (
	"iter"
	"maps"
	"path"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Data is the local data of some services. It does not change, and is safe for concurrent use.
type Data struct {
	View *store.View
	// Names has the volumes and paths that the services mount, sorted.
	Names []string
	// Users has the services that mount a volume or a path, by its name.
	Users map[string][]*records.User
}

// Read returns the data of all stored services.
func Read(v *store.View) *Data { return ReadFor(v, v.Services.All()) }

// ReadFor returns the data of some services, which need not be stored.
func ReadFor(v *store.View, services iter.Seq[*swarmv1.Service]) *Data {
	users := records.UsersAmong(v, services)
	return &Data{View: v, Names: slices.Sorted(maps.Keys(users)), Users: users}
}

// Nested returns the mounted paths that contain a path, or that it contains.
func (d *Data) Nested(name string) (all []string) {
	for outer := path.Dir(name); len(outer) > 1; outer = path.Dir(outer) {
		if d.Users[outer] != nil {
			all = append(all, outer)
		}
	}
	i, _ := slices.BinarySearch(d.Names, name+"/")
	for ; i < len(d.Names) && localvolume.IsInside(d.Names[i], name); i++ {
		all = append(all, d.Names[i])
	}
	return all
}

// Owned returns the records of the data that a stack has written, whether or not a service still mounts it.
func (d *Data) Owned(stack string) []*localvolume.Record {
	return slices.DeleteFunc(slices.Collect(records.All(d.View)), func(r *localvolume.Record) bool { return r.Stack != stack })
}

// WhyShared says why a stack must not replace some data, or returns "". Two stacks of one Compose file share an external
// volume, or one with a fixed name or path, and that has production's present data.
func (d *Data) WhyShared(stack, name string) string {
	for _, part := range append(d.Nested(name), name) {
		for _, u := range d.Users[part] {
			if records.StackOf(u.Service) != stack && u.Mount.WritesAtHome() {
				return "the service " + u.Name() + " has it too"
			}
		}
	}
	if owner := records.GetOrNew(d.View, name).Stack; owner != "" && owner != stack {
		return "it belongs to the stack " + owner
	}
	return ""
}

// WhyNeeded says why a stack must not delete some data, or returns "". Unlike in WhyShared, readers count too.
func (d *Data) WhyNeeded(stack, name string) string {
	for _, u := range d.Users[name] {
		if records.StackOf(u.Service) != stack {
			return "the service " + u.Name() + " uses it"
		}
	}
	return d.WhyShared(stack, name)
}
