package stack

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// addRunOptions translates the keys that a service's spec has no field for into the label skep.run.
func (w *workload) addRunOptions() {
	for _, d := range w.Devices {
		if strings.HasPrefix(d.Source, "/") {
			w.addRunOption("devices", "device", d.Source+":"+cmp.Or(d.Target, d.Source)+":"+cmp.Or(d.Permissions, "rwm"))
		} else {
			w.addRunOption("devices", "device", d.Source) // a CDI name
		}
	}
	w.addRunOption("device_cgroup_rules", "device-cgroup-rule", w.DeviceCgroupRules...)
	w.addDeviceRequests("gpus", w.Gpus)
	if r := w.deploy().Resources.Reservations; r != nil {
		w.addDeviceRequests("deploy.resources.reservations.devices", r.Devices)
	}
	if w.Privileged {
		w.addRunOption("privileged", "privileged", "true")
	}
	w.addSecurityOptions()
	w.addRunOption("ipc", "ipc", w.Ipc)
	w.addRunOption("pid", "pid", w.Pid)
	w.addRunOption("uts", "uts", w.Uts)
	w.addRunOption("userns_mode", "userns", w.UserNSMode)
	w.addRunOption("cgroup", "cgroupns", w.Cgroup)
	w.addRunOption("cgroup_parent", "cgroup-parent", w.CgroupParent)
	w.addRunOption("shm_size", "shm-size", unlessZero(int64(w.ShmSize)))
	w.addRunOption("memswap_limit", "memory-swap", unlessZero(int64(w.MemSwapLimit)))
	w.addRunOption("cpuset", "cpuset-cpus", w.CPUSet)
	w.addRunOption("cpu_shares", "cpu-shares", unlessZero(w.CPUShares))
	if w.BlkioConfig != nil {
		w.addRunOption("blkio_config.weight", "blkio-weight", unlessZero(int64(w.BlkioConfig.Weight)))
	}
	w.addRunOption("runtime", "runtime", w.Runtime)
	for _, name := range slices.Sorted(maps.Keys(w.StorageOpt)) {
		w.addRunOption("storage_opt", "storage-opt", name+"="+w.StorageOpt[name])
	}
}

// addSecurityOptions puts no-new-privileges into the spec's own field, which deployers may set.
func (w *workload) addSecurityOptions() {
	for _, option := range w.SecurityOpt {
		if slices.Contains([]string{"no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"}, option) {
			w.needsAPI(44, "security_opt")
			w.spec.TaskTemplate.ContainerSpec.Privileges = &swarm.Privileges{NoNewPrivileges: true}
			continue
		}
		w.addRunOption("security_opt", "security-opt", option)
	}
}

// addRunOption adds an option for each value that is not empty. key is the path in the file.
func (w *workload) addRunOption(key, option string, values ...string) {
	path := strings.Split(key, ".")
	for _, value := range values {
		if value == "" {
			continue
		}
		word := "--" + option + "=" + quote(value)
		parsed, err := runoptions.Parse(word)
		switch {
		case strings.HasPrefix(value, types.ServicePrefix), strings.HasPrefix(value, types.ContainerPrefix):
			w.refuse(otherContainer, path...)
		case err != nil:
			w.refuse(err.Error(), path...)
		default:
			w.needsSkep(path...)
			w.addToLabel(skeplabel.Run, " ", word)
			if !w.target.Skep || len(parsed.NeedingAdmin()) > 0 {
				w.runKeys = append(w.runKeys, key)
			}
		}
	}
}

const otherContainer = "a task cannot share the namespaces of another container, which may be on another node"

func (w *workload) addDeviceRequests(key string, requests []types.DeviceRequest) {
	isOther := func(capability string) bool {
		return !slices.Contains([]string{"gpu", "compute", "utility"}, capability)
	}
	for _, r := range requests {
		switch {
		case r.Driver == "cdi":
			w.addRunOption(key, "device", r.IDs...)
		case len(r.IDs) > 0:
			w.refuse("the swarm chooses the GPUs of a task; use count instead of device_ids", strings.Split(key, ".")...)
		case slices.ContainsFunc(r.Capabilities, isOther):
			w.refuse("tasks get only the capabilities gpu, compute and utility", strings.Split(key, ".")...)
		case r.Count > 0:
			w.addRunOption(key, "gpus", strconv.FormatInt(int64(r.Count), 10))
		default:
			w.addRunOption(key, "gpus", "all")
		}
	}
}

// quote returns a value as one word of the label. No shell reads that, and further quotes would update deployed services.
func quote(value string) string {
	if !strings.ContainsAny(value, " \t\r\n'\"\\#") {
		return value
	}
	return words.Quote(value)
}

func unlessZero(n int64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatInt(n, 10)
}
