package runoptions

import (
	"errors"
	"fmt"
	"math"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
)

type kind int

const (
	isValue kind = iota
	isList       // may be given several times
	isSwitch
)

type option struct {
	kind  kind
	parse func(value string) (change, error)
}

// options are the supported options of docker run.
var options = map[string]option{
	"device":             {isList, device},
	"device-cgroup-rule": {isList, deviceRule},
	"gpus":               {isValue, func(string) (change, error) { return nil, nil }}, // Options.GPUs
	"group-add": {isList, func(v string) (change, error) {
		return func(h *container.HostConfig) { h.GroupAdd = append(h.GroupAdd, v) }, notEmpty(v)
	}},
	"privileged":   {isSwitch, privileged},
	"security-opt": {isList, securityOption},
	"storage-opt":  {isList, storageOption},

	"cgroupns": {isValue, oneOf([]string{"host", "private"}, func(h *container.HostConfig, v string) { h.CgroupnsMode = container.CgroupnsMode(v) })},
	"ipc":      {isValue, oneOf([]string{"host", "none", "private", "shareable"}, func(h *container.HostConfig, v string) { h.IpcMode = container.IpcMode(v) })},
	"pid":      {isValue, oneOf([]string{"host"}, func(h *container.HostConfig, v string) { h.PidMode = container.PidMode(v) })},
	"userns":   {isValue, oneOf([]string{"host"}, func(h *container.HostConfig, v string) { h.UsernsMode = container.UsernsMode(v) })},
	"uts":      {isValue, oneOf([]string{"host"}, func(h *container.HostConfig, v string) { h.UTSMode = container.UTSMode(v) })},

	"cgroup-parent": {isValue, func(v string) (change, error) {
		return func(h *container.HostConfig) { h.CgroupParent = v }, notEmpty(v)
	}},
	"runtime": {isValue, func(v string) (change, error) { return func(h *container.HostConfig) { h.Runtime = v }, notEmpty(v) }},

	"blkio-weight":  {isValue, number(10, 1000, func(h *container.HostConfig, n int64) { h.BlkioWeight = uint16(n) })},
	"cpu-shares":    {isValue, number(2, 1<<18, func(h *container.HostConfig, n int64) { h.CPUShares = n })},
	"cpuset-cpus":   {isValue, cpuset(func(h *container.HostConfig, v string) { h.CpusetCpus = v })},
	"cpuset-mems":   {isValue, cpuset(func(h *container.HostConfig, v string) { h.CpusetMems = v })},
	"memory-swap":   {isValue, memorySwap},
	"oom-score-adj": {isValue, number(-1000, 1000, func(h *container.HostConfig, n int64) { h.OomScoreAdj = int(n) })},
	"shm-size":      {isValue, shmSize},
}

func notEmpty(value string) error {
	if value == "" {
		return errors.New("a value must be provided")
	}
	return nil
}

func oneOf(values []string, set func(*container.HostConfig, string)) func(string) (change, error) {
	return func(value string) (change, error) {
		for _, v := range values {
			if v == value {
				return func(h *container.HostConfig) { set(h, v) }, nil
			}
		}
		return nil, fmt.Errorf("a service can have %s", strings.Join(values, ", "))
	}
}

func number(least, most int64, set func(*container.HostConfig, int64)) func(string) (change, error) {
	return func(value string) (change, error) {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < least || n > most {
			return nil, fmt.Errorf("it must be a number from %d to %d", least, most)
		}
		return func(h *container.HostConfig) { set(h, n) }, nil
	}
}

var cpusetRule = regexp.MustCompile(`^\d+(-\d+)?(,\d+(-\d+)?)*$`)

func cpuset(set func(*container.HostConfig, string)) func(string) (change, error) {
	return func(value string) (change, error) {
		if !cpusetRule.MatchString(value) {
			return nil, errors.New("want a list such as 0-3 or 0,2")
		}
		return func(h *container.HostConfig) { set(h, value) }, nil
	}
}

func privileged(value string) (change, error) {
	on, err := strconv.ParseBool(value)
	if err != nil {
		return nil, errors.New("it can be true or false")
	}
	return func(h *container.HostConfig) { h.Privileged = on }, nil
}

func shmSize(value string) (change, error) {
	size, err := units.RAMInBytes(value)
	if err != nil {
		return nil, err
	}
	if size <= 0 {
		return nil, errors.New("it must be larger than 0")
	}
	return func(h *container.HostConfig) { h.ShmSize = size }, nil
}

func memorySwap(value string) (change, error) {
	size, err := swapSize(value)
	return func(h *container.HostConfig) { h.MemorySwap = size }, err
}

// swapSize parses --memory-swap: memory and swap together, or -1 for no limit.
func swapSize(value string) (int64, error) {
	if value == "-1" {
		return -1, nil
	}
	return units.RAMInBytes(value)
}

var deviceClass = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]*/[a-zA-Z0-9][a-zA-Z0-9._-]*=.+$`)

// device parses HOST[:CONTAINER[:PERMISSIONS]], or a device's CDI name.
func device(value string) (change, error) {
	if deviceClass.MatchString(value) {
		return func(h *container.HostConfig) { addCDI(h, value) }, nil
	}
	parts := strings.Split(value, ":")
	d := container.DeviceMapping{PathOnHost: parts[0], PathInContainer: parts[0], CgroupPermissions: "rwm"}
	if last := parts[len(parts)-1]; len(parts) > 1 && last != "" && strings.Trim(last, "rwm") == "" {
		d.CgroupPermissions, parts = last, parts[:len(parts)-1]
	}
	if len(parts) == 2 {
		d.PathInContainer = parts[1]
	}
	if len(parts) > 2 || !path.IsAbs(d.PathOnHost) || !path.IsAbs(d.PathInContainer) {
		return nil, errors.New("want a path such as /dev/kvm or /dev/sda:/dev/xvda:r, or a CDI name such as vendor.com/class=name")
	}
	return func(h *container.HostConfig) { h.Devices = append(h.Devices, d) }, nil
}

func addCDI(h *container.HostConfig, name string) {
	for i := range h.DeviceRequests {
		if h.DeviceRequests[i].Driver == "cdi" {
			h.DeviceRequests[i].DeviceIDs = append(h.DeviceRequests[i].DeviceIDs, name)
			return
		}
	}
	h.DeviceRequests = append(h.DeviceRequests, container.DeviceRequest{Driver: "cdi", DeviceIDs: []string{name}})
}

var deviceRuleForm = regexp.MustCompile(`^[acb] (\d+|\*):(\d+|\*) [rwm]{1,3}$`)

func deviceRule(value string) (change, error) {
	if !deviceRuleForm.MatchString(value) {
		return nil, errors.New("want a rule such as 'c 189:* rwm'")
	}
	return func(h *container.HostConfig) { h.DeviceCgroupRules = append(h.DeviceCgroupRules, value) }, nil
}

func storageOption(value string) (change, error) {
	name, setting, ok := strings.Cut(value, "=")
	if !ok || name == "" {
		return nil, errors.New("want an option such as size=10G")
	}
	return func(h *container.HostConfig) {
		if h.StorageOpt == nil {
			h.StorageOpt = map[string]string{}
		}
		h.StorageOpt[name] = setting
	}, nil
}

// securityOption accepts what engines accept, except for files with profiles, which docker run
// reads on the user's machine.
func securityOption(value string) (change, error) {
	name, setting, ok := strings.Cut(value, "=")
	if !ok {
		name, setting, ok = strings.Cut(value, ":") // the old form
	}
	switch {
	case value == "systempaths=unconfined":
		return func(h *container.HostConfig) { h.MaskedPaths, h.ReadonlyPaths = []string{}, []string{} }, nil
	case name == "seccomp" && setting != "unconfined" && setting != "builtin" && !strings.HasPrefix(setting, "{"):
		return nil, errors.New("seccomp can be unconfined or builtin")
	case name == "no-new-privileges" && (!ok || setting == "true" || setting == "false"),
		ok && setting != "" && (name == "apparmor" || name == "label" || name == "seccomp" || name == "writable-cgroups"):
		return func(h *container.HostConfig) { h.SecurityOpt = append(h.SecurityOpt, value) }, nil
	}
	return nil, errors.New("want apparmor=, label=, no-new-privileges, seccomp=, systempaths=unconfined or writable-cgroups=")
}

func parseGPUs(value string) (int64, error) {
	if value == "all" {
		return AllGPUs, nil
	}
	n, err := strconv.ParseInt(strings.TrimPrefix(value, "count="), 10, 32)
	if err != nil || n < 1 || n > math.MaxInt16 {
		return 0, fmt.Errorf("--gpus %s: want a number or all: the swarm chooses the devices", value)
	}
	return n, nil
}
