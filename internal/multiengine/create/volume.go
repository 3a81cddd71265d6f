package create

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// readDataVolumes records the named volumes whose data may exist on one engine only.
func (r *Request) readDataVolumes() error {
	host, err := r.body.Object("HostConfig")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	names := NamedVolumes(host)
	r.drivers = volumeDrivers(host.Bytes())
	r.VolumePlugins, r.NetworkVolumes = map[string]string{}, map[string]bool{}
	for name := range names {
		switch driver := r.drivers[name]; {
		case state.IsPlugin(driver.Name):
			r.VolumePlugins[name] = driver.Name
		case !placement.KeepsData(driver.Name, driver.Options):
			r.NetworkVolumes[name] = true
		}
	}
	r.Volumes = slices.Sorted(maps.Keys(names))
	return nil
}

// volumeDrivers returns the drivers that a create request specifies, by volume.
func volumeDrivers(hostConfig []byte) map[string]volumespec.Driver {
	var host struct {
		VolumeDriver string
		Binds        []string
		Mounts       []struct {
			Source        string
			VolumeOptions struct{ DriverConfig volumespec.Driver }
		}
	}
	_ = json.Unmarshal(hostConfig, &host) // the engine reports fields that cannot be decoded
	drivers := map[string]volumespec.Driver{}
	for _, b := range host.Binds {
		source, _, _ := strings.Cut(b, ":")
		drivers[source] = volumespec.Driver{Name: host.VolumeDriver}
	}
	for _, m := range host.Mounts {
		drivers[m.Source] = m.VolumeOptions.DriverConfig
	}
	return drivers
}

// checkHomes returns an error if an engine lacks the data that records expect there. Placement allows another copy only
// if the user has chosen it, so such a copy gets a warning, and the label that lets the container start.
func (cr *Creator) checkHomes(ctx context.Context, r *Request, e *engine.Engine) (warnings []string, _ error) {
	if !cr.cluster.InSwarm() {
		return nil, nil
	}
	names := slices.Clone(r.Volumes)
	for _, source := range r.volumesFrom {
		if err := cr.cluster.CheckStart(ctx, source); err != nil { // the new container would start on the same copies
			return nil, err
		}
		names = append(names, cr.cluster.RecordedVolumes(source.Mounts)...)
	}
	var own []string
	for _, name := range names {
		if cr.cluster.CheckCopy(e, name) != nil {
			own = append(own, name)
			warnings = append(warnings, fmt.Sprintf("volume %s on node %s is not known to have the current data; "+
				"see skep volume ls", name, e.Name()))
		} else if err := cr.cluster.Config.Swarm.CheckHome(ctx, name); err != nil {
			return nil, err
		}
	}
	if label := strings.Join(own, ":"); label != r.Labels[state.LabelOwnCopies] {
		r.Labels, r.body = maps.Clone(r.Labels), r.body.Clone() // the reservation and other attempts share them
		r.Labels[state.LabelOwnCopies] = label
		rawjson.Must(r.body.Set("Labels", r.Labels))
	}
	return warnings, nil
}

// refreshVolumes rereads an engine's volumes if it has created some for a container, so that
// the next container is placed with them.
func (cr *Creator) refreshVolumes(ctx context.Context, e *engine.Engine, names []string) {
	for _, name := range names {
		if !slices.ContainsFunc(e.Volumes(), func(v *engine.Volume) bool { return v.Name == name }) {
			cr.cluster.RefreshInventory(ctx, "volumes", e, e.RefreshVolumes)
			return
		}
	}
}

// addVolumeWarnings adds a warning to the answer to a create for each volume that has other driver options on
// the engine than the request, or than the tasks there.
func addVolumeWarnings(answer []byte, r *Request, e *engine.Engine) []byte {
	if len(r.drivers) == 0 {
		return answer
	}
	for _, v := range e.Volumes() {
		if want, mounted := r.drivers[v.Name]; mounted {
			mismatch := want.Mismatch(volumespec.Driver{Name: v.Driver, Options: state.VolumeOptions(v)})
			if mismatch != "" {
				answer = withWarning(answer, fmt.Sprintf("volume %s exists on node %s with %s, which stay in effect; "+
					"to change them, remove the volume or use another name", v.Name, e.Name(), mismatch))
			}
		}
		if original := volumespec.Original(v.Name); slices.Contains(r.Volumes, original) {
			answer = withWarning(answer, fmt.Sprintf("tasks on node %s mount %s in place of the volume %s, "+
				"because its driver options are not those of their service", e.Name(), v.Name, original))
		}
	}
	return answer
}

// addPluginVolumeWarnings adds a warning to the answer to a create for each volume that is a plugin's or a network
// mount on other engines, but not on the container's.
func (cr *Creator) addPluginVolumeWarnings(answer []byte, r *Request, e *engine.Engine) []byte {
	for _, name := range r.Volumes {
		isNotLocal := func(v *engine.Volume) bool {
			return v.Name == name && !placement.KeepsData(v.Driver, state.VolumeOptions(v))
		}
		if r.drivers[name].Name != "" || r.NetworkVolumes[name] || slices.ContainsFunc(e.Volumes(), isNotLocal) {
			continue
		}
		v, other := cr.cluster.PluginVolume(name)
		if v == nil {
			continue
		}
		kind := "with a network file system"
		if state.IsPlugin(v.Driver) {
			kind = fmt.Sprintf("of the plugin %.100s", v.Driver)
		}
		answer = withWarning(answer, fmt.Sprintf("volume %s %s is on node %s; "+
			"this container has a local volume of that name on node %s", name, kind, other.Name(), e.Name()))
	}
	return answer
}

// NamedVolumes returns the named volumes that a container uses.
func NamedVolumes(host *rawjson.Object) map[string]bool {
	names := map[string]bool{}
	var binds []string
	_, _ = host.Decode("Binds", &binds) // cannot fail: an engine encoded it, or resolveVolumes has decoded it
	for _, b := range binds {
		if source, _, ok := strings.Cut(b, ":"); ok && source != "" && !strings.HasPrefix(source, "/") {
			names[source] = true
		}
	}
	var mounts []struct{ Type, Source string }
	_, _ = host.Decode("Mounts", &mounts)
	for _, m := range mounts {
		if m.Type == "volume" && m.Source != "" {
			names[m.Source] = true
		}
	}
	return names
}
