package create

import (
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/multiengine/state"
)

// machineOptions are the fields of a HostConfig that can refer to parts of a machine.
type machineOptions struct {
	engine.HostConfig
	Binds  []string
	Mounts []struct {
		Type, Source  string
		VolumeOptions struct{ DriverConfig volumespec.Driver }
	}
	DeviceCgroupRules                 []string
	Privileged                        bool
	UTSMode, UsernsMode, CgroupnsMode string
}

func (r *Request) machineOptions() *machineOptions {
	var host machineOptions
	_, _ = r.body.Decode("HostConfig", &host) // the engine reports fields that cannot be decoded
	return &host
}

func (o *machineOptions) bindMounts() (mounts []engine.Mount) {
	for _, bind := range o.Binds {
		if source, _, ok := strings.Cut(bind, ":"); ok && strings.HasPrefix(source, "/") {
			mounts = append(mounts, engine.Mount{Source: source})
		}
	}
	for _, m := range o.Mounts {
		if m.Type == "bind" {
			mounts = append(mounts, engine.Mount{Source: m.Source})
		}
	}
	return mounts
}

// machinePart names the first option that refers to a part of the machine, or returns "". GPUs do not count,
// because placement finds free ones. Neither do the directories that the container follows to their home.
func (o *machineOptions) machinePart(followed []string) string {
	for _, m := range o.bindMounts() {
		if !slices.Contains(followed, path.Clean(m.Source)) {
			return "the bind mount of " + m.Source
		}
	}
	for _, m := range o.Mounts {
		if driver := m.VolumeOptions.DriverConfig; mountsMachinePath(driver.Name, driver.Options) {
			return "the mount of " + driver.Options["device"]
		}
	}
	if devices := state.RequestedGPUs(&o.HostConfig); devices != nil {
		if i := slices.IndexFunc(devices.Devices, func(d string) bool { return !state.IsCDIGPU(d) }); i >= 0 {
			return "the device " + devices.Devices[i]
		}
	}
	for _, port := range slices.Sorted(maps.Keys(o.PortBindings)) {
		for _, b := range o.PortBindings[port] {
			if ip, err := netip.ParseAddr(b.HostIP); err == nil && !ip.IsUnspecified() {
				return "the port on " + b.HostIP
			}
		}
	}
	for _, ns := range []struct{ option, mode string }{
		{"--network", o.NetworkMode}, {"--pid", o.PidMode}, {"--ipc", o.IpcMode},
		{"--uts", o.UTSMode}, {"--userns", o.UsernsMode}, {"--cgroupns", o.CgroupnsMode},
	} {
		if ns.mode == "host" {
			return ns.option + " host"
		}
	}
	switch {
	case o.Privileged:
		return "--privileged"
	case len(o.DeviceCgroupRules) > 0:
		return "--device-cgroup-rule"
	}
	return ""
}

// mountsMachinePath reports whether a volume mounts a directory or a block device of its machine.
func mountsMachinePath(driver string, options map[string]string) bool {
	device := options["device"]
	isShare := strings.HasPrefix(device, "//") || strings.Contains(options["o"], "addr=")
	return !state.IsPlugin(driver) && strings.HasPrefix(device, "/") && !isShare
}
