package create

import (
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
)

// versionedFields are the fields of a create that older engines ignore or reject.
type versionedFields struct {
	Healthcheck struct{ StartInterval int64 }
	HostConfig  struct {
		Annotations map[string]string
		Mounts      []struct {
			Type          string
			VolumeOptions struct{ Subpath string }
		}
	}
	NetworkingConfig struct {
		EndpointsConfig map[string]struct {
			MacAddress string
			GwPriority int
		}
	}
}

// minVersion returns the lowest API version that supports all fields which are set, and the
// field that requires it.
func (f *versionedFields) minVersion() (version apiversion.Version, field string) {
	need := func(minor int, name string, used bool) {
		if v := (apiversion.Version{Major: 1, Minor: minor}); used && version.Less(v) {
			version, field = v, name
		}
	}
	need(43, "Annotations", len(f.HostConfig.Annotations) > 0)
	need(44, "Healthcheck.StartInterval", f.Healthcheck.StartInterval != 0)
	need(44, "more than one network", len(f.NetworkingConfig.EndpointsConfig) > 1)
	for _, e := range f.NetworkingConfig.EndpointsConfig {
		need(44, "the MacAddress of an endpoint", e.MacAddress != "")
		need(48, "GwPriority", e.GwPriority != 0)
	}
	for _, m := range f.HostConfig.Mounts {
		need(45, "VolumeOptions.Subpath", m.VolumeOptions.Subpath != "")
		need(48, "a mount of type image", m.Type == "image")
	}
	return version, field
}

// readVersionedFields restricts the container to engines that support all its fields. This
// matters for clients that negotiated the API version before an older engine joined.
func (cr *Creator) readVersionedFields(r *Request) error {
	if !cr.cluster.APIVersion().Less(r.Version) {
		return nil
	}
	var fields versionedFields
	// The engine reports fields that cannot be decoded.
	_, _ = r.body.Decode("Healthcheck", &fields.Healthcheck)
	_, _ = r.body.Decode("HostConfig", &fields.HostConfig)
	_, _ = r.body.Decode("NetworkingConfig", &fields.NetworkingConfig)
	version, field := fields.minVersion()
	if version.IsZero() || r.Version.Less(version) {
		return nil
	}
	var knowing []*engine.Engine
	for _, e := range cr.cluster.Engines() {
		if id := e.Identity(); id != nil && !id.API.Less(version) {
			knowing = append(knowing, e)
		}
	}
	return r.Restrict(knowing, "API "+version.String()+", which "+field+" needs")
}
