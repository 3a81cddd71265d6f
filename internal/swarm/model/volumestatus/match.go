package volumestatus

import (
	"maps"
	"slices"
	"strings"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// NameKey returns the key of a volume with a name in its Compose file. Keys identify data in all stacks of one file.
func NameKey(name string) string { return "name=" + name }

// MountKey returns the key of the data that a replica of a service mounts at a path. service lacks the name of its stack.
func MountKey(service, replica, target string) string {
	return "mount=" + service + "." + replica + ":" + target
}

// Match returns the saved data that belongs into each of the volumes and paths of a stack, by their names. saved has the
// names of that data, and keys has some of them by their keys. The data may be that of another stack.
//
// An equal name counts first, then the name in the Compose file, and then the place where a service mounts the data. No
// saved data is used twice. Only the stack's own names become keys of the result, so saved data cannot choose where it is written.
func Match(stack []StackVolume, saved []string, keys map[string]string) (sources map[string]string) {
	byKeys := func(prefix string) func(StackVolume) []string {
		return func(v StackVolume) (names []string) {
			for _, key := range v.Keys {
				if strings.HasPrefix(key, prefix) {
					names = append(names, keys[key])
				}
			}
			return names
		}
	}
	byName := func(v StackVolume) []string { return []string{keys[v.Mount], v.Name} }
	sources = map[string]string{}
	unused := slices.Clone(saved)
	for _, candidatesOf := range []func(StackVolume) []string{byName, byKeys(NameKey("")), byKeys("mount=")} {
		for _, v := range stack {
			for _, name := range candidatesOf(v) {
				if i := slices.Index(unused, name); i >= 0 && sources[v.Name] == "" {
					sources[v.Name] = name
					unused = slices.Delete(unused, i, i+1)
				}
			}
		}
	}
	// A directory brings the paths inside of it along.
	matched := slices.Collect(maps.Keys(sources))
	for _, v := range stack {
		if outer := localvolume.Outermost(matched, v.Name); outer != v.Name {
			delete(sources, v.Name)
			if !v.Empty {
				sources[v.Name] = sources[outer] + strings.TrimPrefix(v.Name, outer)
			}
		}
	}
	return sources
}
