package create

import (
	"fmt"
	"slices"

	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// restrictToPlugins restricts the container to engines that have its log and volume drivers. If the node is
// settled, its engine decides, because nodes report their plugins late.
func (cr *Creator) restrictToPlugins(r *Request) error {
	if r.Home != nil || len(r.VolumesWithNode) > 0 || slices.ContainsFunc(r.Constraints, placement.NamesNode) {
		return nil
	}
	for _, p := range r.requestedPlugins() {
		on, err := cr.cluster.EnginesWithPlugin(p)
		if err != nil {
			return fmt.Errorf("%w; to try a node all the same, use -e constraint:node==NAME", err)
		}
		if len(on) == len(cr.cluster.Engines()) {
			continue
		}
		if err := r.Restrict(on, p.String()); err != nil {
			return err
		}
		r.plugins = append(r.plugins, p)
	}
	return nil
}

// requestedPlugins returns the log and volume drivers that the request names, each once.
func (r *Request) requestedPlugins() (plugins []state.Plugin) {
	var host struct {
		LogConfig    struct{ Type string }
		VolumeDriver string
		Mounts       []struct {
			VolumeOptions struct{ DriverConfig struct{ Name string } }
		}
	}
	_, _ = r.body.Decode("HostConfig", &host) // the engine reports fields that cannot be decoded
	if name := host.LogConfig.Type; name != "" && name != "none" {
		plugins = append(plugins, state.Plugin{Kind: state.LogPlugin, Name: name})
	}
	drivers := []string{host.VolumeDriver}
	for _, m := range host.Mounts {
		drivers = append(drivers, m.VolumeOptions.DriverConfig.Name)
	}
	for _, name := range drivers {
		p := state.Plugin{Kind: state.VolumePlugin, Name: name}
		if state.IsPlugin(name) && !slices.Contains(plugins, p) {
			plugins = append(plugins, p)
		}
	}
	return plugins
}
