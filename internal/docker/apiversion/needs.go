package apiversion

import (
	"encoding/json"
	"net/url"
	"strings"
)

// Request is a request to an engine, as far as it decides which API version the engine must have.
type Request struct {
	Version Version // of the client
	Route   string  // method and path, as in "GET /system/df"
	Query   url.Values
	Body    []byte // needed only if HasFields
}

// The routes with bodies that have gained fields. A star stands for any text.
const (
	CreateContainer = "POST /containers/create"
	updateContainer = "POST /containers/*/update"
	createNetwork   = "POST /networks/create"
	connectNetwork  = "POST /networks/*/connect"
)

// HasFields reports whether Needs reads the body.
func (r Request) HasFields() bool {
	return r.is(CreateContainer) || r.is(updateContainer) || r.is(createNetwork) || r.is(connectNetwork)
}

func (r Request) is(route string) bool {
	prefix, suffix, hasStar := strings.Cut(route, "*")
	rest, ok := strings.CutPrefix(r.Route, prefix)
	return r.Route == route || hasStar && ok && strings.HasSuffix(rest, suffix)
}

// Needs returns the oldest version in which the request means what it does in the client's, and the feature that
// requires it. The version is zero if all supported engines will do. Fields that an answer has only gained do not
// count. When Max rises, add here what the API's changelog lists.
func (r Request) Needs() (version Version, feature string) {
	need := func(minor int, route, name string, used bool) {
		v := Version{1, minor}
		if used && r.is(route) && version.Less(v) && !r.Version.Less(v) {
			version, feature = v, name
		}
	}
	for _, route := range []string{"GET /system/df", "GET /containers/*/json", "GET /images/*/json", "GET /networks/*"} {
		need(52, route, "the format of this answer", true)
	}
	need(55, "GET /images/*/attestations", "a list of attestations", true)
	queryNeeds(r.Query, need)
	bodyNeeds(r.Body, need)
	return version, feature
}

// needFunc records that a feature of a route exists since API 1.minor, and whether the request uses it.
type needFunc func(minor int, route, feature string, used bool)

func queryNeeds(query url.Values, need needFunc) {
	parameter := func(minor int, name string, routes ...string) {
		for _, route := range routes {
			need(minor, route, "the parameter "+name, query.Get(name) != "" && query.Get(name) != "0")
		}
	}
	const save, load = "GET /images/*get", "POST /images/load"
	parameter(42, "signal", "POST /containers/*/stop", "POST /containers/*/restart")
	parameter(46, "platform", "POST /images/*/push")
	parameter(48, "platform", save, load, "GET /images/*/history")
	for _, name := range []string{"reserved-space", "max-used-space", "min-free-space"} {
		parameter(48, name, "POST /build/prune")
	}
	parameter(49, "platform", "GET /images/*/json")
	parameter(50, "platforms", "DELETE /images/*")
	need(52, save, "more than one platform", len(query["platform"]) > 1)
	need(52, load, "more than one platform", len(query["platform"]) > 1)
	parameter(54, "format", "GET /containers/*/logs")
}

// newerFields are the fields of bodies that older engines ignore or reject.
type newerFields struct {
	Healthcheck struct{ StartInterval int64 }
	HostConfig  struct {
		Annotations map[string]string
		Umask       *uint32
		Mounts      []struct {
			Type          string
			BindOptions   struct{ ReadOnlyForceRecursive bool }
			VolumeOptions struct{ Subpath string }
			TmpfsOptions  struct{ Options []any }
		}
	}
	NetworkingConfig struct{ EndpointsConfig map[string]endpoint }
	EndpointConfig   endpoint
	EnableIPv4       *bool

	BlkioWeightDevice, BlkioDeviceReadBps, BlkioDeviceWriteBps, BlkioDeviceReadIOps, BlkioDeviceWriteIOps []any
}

type endpoint struct {
	MacAddress string
	GwPriority int
	DriverOpts struct {
		Sysctls string `json:"com.docker.network.endpoint.sysctls"`
	}
}

func bodyNeeds(body []byte, need needFunc) {
	var f newerFields
	_ = json.Unmarshal(body, &f) // the engine reports fields that cannot be decoded
	need(43, CreateContainer, "Annotations", len(f.HostConfig.Annotations) > 0)
	need(44, CreateContainer, "Healthcheck.StartInterval", f.Healthcheck.StartInterval != 0)
	need(44, CreateContainer, "more than one network", len(f.NetworkingConfig.EndpointsConfig) > 1)
	need(56, CreateContainer, "Umask", f.HostConfig.Umask != nil)
	for _, m := range f.HostConfig.Mounts {
		need(44, CreateContainer, "BindOptions.ReadOnlyForceRecursive", m.BindOptions.ReadOnlyForceRecursive)
		need(45, CreateContainer, "VolumeOptions.Subpath", m.VolumeOptions.Subpath != "")
		need(46, CreateContainer, "TmpfsOptions.Options", len(m.TmpfsOptions.Options) > 0)
		need(48, CreateContainer, "a mount of type image", m.Type == "image")
	}
	endpointNeeds := func(route string, e endpoint, macSince int) {
		need(macSince, route, "the MacAddress of an endpoint", e.MacAddress != "")
		need(46, route, "a sysctl of an endpoint", e.DriverOpts.Sysctls != "")
		need(48, route, "GwPriority", e.GwPriority != 0)
	}
	for _, e := range f.NetworkingConfig.EndpointsConfig {
		endpointNeeds(CreateContainer, e, 44)
	}
	endpointNeeds(connectNetwork, f.EndpointConfig, 54)
	need(48, createNetwork, "a network without IPv4", f.EnableIPv4 != nil && !*f.EnableIPv4)
	for _, limits := range [][]any{
		f.BlkioWeightDevice, f.BlkioDeviceReadBps, f.BlkioDeviceWriteBps, f.BlkioDeviceReadIOps, f.BlkioDeviceWriteIOps,
	} {
		need(55, updateContainer, "a change of the limits of devices", limits != nil)
	}
}
