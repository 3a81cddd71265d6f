package create

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/multiengine/volumes"
)

// readDataVolumes records the named volumes whose data may exist on one engine only. It
// skips rescheduled containers, which must leave the failed engine.
func (r *Request) readDataVolumes() error {
	if r.RescheduledID != "" {
		return nil
	}
	host, err := r.body.Object("HostConfig")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	names := NamedVolumes(host)
	for name, driver := range volumeDrivers(host.Bytes()) {
		if driver != "" && driver != volumes.LocalDriver {
			delete(names, name)
		}
	}
	r.Volumes = slices.Sorted(maps.Keys(names))
	return nil
}

// volumeDrivers returns the drivers that a create request specifies, by volume.
func volumeDrivers(hostConfig []byte) map[string]string {
	var host struct {
		VolumeDriver string
		Binds        []string
		Mounts       []struct {
			Source        string
			VolumeOptions struct{ DriverConfig struct{ Name string } }
		}
	}
	_ = json.Unmarshal(hostConfig, &host) // the engine reports fields that cannot be decoded
	drivers := map[string]string{}
	for _, b := range host.Binds {
		source, _, _ := strings.Cut(b, ":")
		drivers[source] = host.VolumeDriver
	}
	for _, m := range host.Mounts {
		drivers[m.Source] = m.VolumeOptions.DriverConfig.Name
	}
	return drivers
}

// refreshVolumes rereads an engine's volumes if it has created some for a container, so that
// the next container is placed with them.
func (cr *Creator) refreshVolumes(ctx context.Context, e *engine.Engine, r *Request) {
	for _, name := range r.Volumes {
		if !slices.ContainsFunc(e.Volumes(), func(v *engine.Volume) bool { return v.Name == name }) {
			cr.cluster.RefreshInventory(ctx, "volumes", e, e.RefreshVolumes)
			return
		}
	}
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
