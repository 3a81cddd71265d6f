package runoptions_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/runoptions"
)

// applied returns the fields of a container's configuration that options have set, as the engine
// gets them.
func applied(t *testing.T, text string, assigned ...*swarmv1.GenericResource) string {
	t.Helper()
	o, err := runoptions.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	var h container.HostConfig
	empty := fields(t, h)
	if err := o.Apply(&h, assigned); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	set := fields(t, h)
	for name, value := range empty {
		if string(set[name]) == string(value) {
			delete(set, name)
		}
	}
	out, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func fields(t *testing.T, h container.HostConfig) (all map[string]json.RawMessage) {
	t.Helper()
	text, err := json.Marshal(h)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestParse_setsWhatDockerRunSets(t *testing.T) {
	for text, want := range map[string]string{
		"": `{}`,
		"--device /dev/kvm --shm-size 1g --pid host":                         `{"Devices":[{"PathOnHost":"/dev/kvm","PathInContainer":"/dev/kvm","CgroupPermissions":"rwm"}],"PidMode":"host","ShmSize":1073741824}`,
		"--device=/dev/sda:/dev/xvda:r":                                      `{"Devices":[{"PathOnHost":"/dev/sda","PathInContainer":"/dev/xvda","CgroupPermissions":"r"}]}`,
		"--device /dev/sda:rw":                                               `{"Devices":[{"PathOnHost":"/dev/sda","PathInContainer":"/dev/sda","CgroupPermissions":"rw"}]}`,
		"--device a.com/b.c=all":                                             `{"DeviceRequests":[{"Driver":"cdi","Count":0,"DeviceIDs":["a.com/b.c=all"],"Capabilities":null,"Options":null}]}`,
		"--device a.com/b=1 --device a.com/b=2":                              `{"DeviceRequests":[{"Driver":"cdi","Count":0,"DeviceIDs":["a.com/b=1","a.com/b=2"],"Capabilities":null,"Options":null}]}`,
		`--device-cgroup-rule "c 189:* rwm"`:                                 `{"DeviceCgroupRules":["c 189:* rwm"]}`,
		"--privileged":                                                       `{"Privileged":true}`,
		"--privileged=false":                                                 `{}`,
		"--ipc shareable --uts host --cgroupns host":                         `{"CgroupnsMode":"host","IpcMode":"shareable","UTSMode":"host"}`,
		"--userns host --runtime kata --cgroup-parent /a":                    `{"CgroupParent":"/a","Runtime":"kata","UsernsMode":"host"}`,
		"--cpuset-cpus 0-2,4 --cpuset-mems 0 --cpu-shares 512":               `{"CpuShares":512,"CpusetCpus":"0-2,4","CpusetMems":"0"}`,
		"--memory-swap -1 --oom-score-adj -500 --blkio-weight 300":           `{"BlkioWeight":300,"MemorySwap":-1,"OomScoreAdj":-500}`,
		"--group-add audio --group-add 44 --storage-opt size=10G":            `{"GroupAdd":["audio","44"],"StorageOpt":{"size":"10G"}}`,
		"--security-opt apparmor=unconfined --security-opt label:disable":    `{"SecurityOpt":["apparmor=unconfined","label:disable"]}`,
		"--security-opt systempaths=unconfined":                              `{"MaskedPaths":[],"ReadonlyPaths":[]}`,
		"--security-opt no-new-privileges --security-opt seccomp=unconfined": `{"SecurityOpt":["no-new-privileges","seccomp=unconfined"]}`,
	} {
		if got := applied(t, text); got != want {
			t.Errorf("%s:\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestParse_namesTheInvalidOption(t *testing.T) {
	for text, want := range map[string]string{
		"--frobnicate":                        "unknown option --frobnicate",
		"--help":                              "unknown option --help",
		"-x":                                  "unknown option -x",
		"--cap-add NET_ADMIN":                 "use the option --cap-add of docker service create instead of --cap-add",
		"-v /a:/b":                            "use the option --mount of docker service create instead of -v",
		"nginx":                               `"nginx" is not an option`,
		"--pid":                               "--pid",
		"--pid container:db":                  "--pid container:db: a service can have host",
		"--pid host --ipc host --ipc none":    "--ipc is given twice, as host and none",
		"--ipc host --shm-size 1g":            "--shm-size has no effect with --ipc host",
		"--shm-size lots":                     "--shm-size lots",
		"--shm-size 0":                        "--shm-size 0: it must be larger than 0",
		"--device kvm":                        "--device kvm: want a path",
		"--device /dev/a:/dev/b:/dev/c":       "--device",
		"--device-cgroup-rule x":              "--device-cgroup-rule x: want a rule",
		"--cpuset-cpus 0-":                    "--cpuset-cpus 0-: want a list",
		"--oom-score-adj 2000":                "--oom-score-adj 2000: it must be a number from -1000 to 1000",
		"--security-opt seccomp=profile.json": "seccomp can be unconfined or builtin",
		"--security-opt frob=1":               "--security-opt frob=1",
		"--gpus 0":                            "--gpus 0: want a number or all",
		"--gpus device=1":                     "--gpus device=1: want a number or all",
		"--storage-opt 10G":                   "--storage-opt 10G",
		"--privileged=perhaps":                "--privileged perhaps: it can be true or false",
		`--group-add ""`:                      "--group-add : a value must be provided",
		`--runtime "kata`:                     `in "--runtime \"kata"`,
	} {
		if _, err := runoptions.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestCheckTask_refusesContradictions(t *testing.T) {
	withMemory := func(limit int64) *swarmv1.TaskSpec {
		return &swarmv1.TaskSpec{
			Runtime:   &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Hostname: "h", OomScoreAdj: 5}},
			Resources: &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{MemoryBytes: limit}, Reservations: &swarmv1.Resources{Generic: []*swarmv1.GenericResource{named("NVIDIA-GPU", "u1")}}},
		}
	}
	for _, test := range []struct {
		text  string
		limit int64
		want  string
	}{
		{"--pid host", 0, ""},
		{"--memory-swap 1g", 0, "--memory-swap needs a memory limit"},
		{"--memory-swap 1g", 1 << 31, "--memory-swap 1g is smaller than the memory limit"},
		{"--memory-swap 2g", 1 << 31, ""},
		{"--memory-swap -1", 1 << 31, ""},
		{"--uts host", 0, "--uts host conflicts with the service's own --hostname"},
		{"--oom-score-adj 1", 0, "--oom-score-adj conflicts"},
		{"--gpus 1", 0, "--gpus conflicts with the service's own --generic-resource NVIDIA-GPU"},
	} {
		o, err := runoptions.Parse(test.text)
		if err != nil {
			t.Fatal(err)
		}
		if err := o.CheckTask(withMemory(test.limit)); (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s with a limit of %d: got %v, want %q", test.text, test.limit, err, test.want)
		}
	}
}

func TestPolicy(t *testing.T) {
	for _, test := range []struct{ policy, forbidden string }{
		{"", ""}, {"all", ""}, {"none", "--gpus"}, {"false", "--gpus"}, {"shm-size, --gpus", "--privileged"}, {"gpus,privileged,shm-size", ""},
	} {
		p, err := runoptions.ParsePolicy(test.policy)
		if err != nil {
			t.Fatal(err)
		}
		o, err := runoptions.Parse("--shm-size 1m --privileged --gpus 1")
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Check(o); (err == nil) != (test.forbidden == "") || err != nil && !strings.Contains(err.Error(), test.forbidden) {
			t.Errorf("policy %q: got %v", test.policy, err)
		}
	}
	if _, err := runoptions.ParsePolicy("shm-size,frob"); err == nil || !strings.Contains(err.Error(), `"frob" is not an option`) {
		t.Errorf("got %v", err)
	}
}

func named(kind, value string) *swarmv1.GenericResource {
	return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: kind, Value: value}}}
}

func TestApply_givesEachTaskItsOwnGPUs(t *testing.T) {
	for _, test := range []struct {
		assigned []*swarmv1.GenericResource
		want     string
	}{
		{[]*swarmv1.GenericResource{named("gpu", "nvidia.com/gpu=0"), named("ssd", "s1")}, `{"DeviceRequests":[{"Driver":"cdi","Count":0,"DeviceIDs":["nvidia.com/gpu=0"],"Capabilities":null,"Options":null}]}`},
		{[]*swarmv1.GenericResource{named("NVIDIA-GPU", "GPU-45c"), named("NVIDIA-GPU", "GPU-8a1")}, `{"DeviceRequests":[{"Driver":"","Count":0,"DeviceIDs":["GPU-45c","GPU-8a1"],"Capabilities":[["gpu"]],"Options":null}]}`},
		{[]*swarmv1.GenericResource{named("gpu", "/dev/dri/renderD128")}, `{"Devices":[{"PathOnHost":"/dev/dri/renderD128","PathInContainer":"/dev/dri/renderD128","CgroupPermissions":"rwm"}]}`},
	} {
		if got := applied(t, "--gpus 1", test.assigned...); got != test.want {
			t.Errorf("got %s\nwant %s", got, test.want)
		}
	}
	o, err := runoptions.Parse("--gpus 2")
	if err != nil {
		t.Fatal(err)
	}
	if err := o.Apply(&container.HostConfig{}, o.Generic()); err == nil || !strings.Contains(err.Error(), "but not which") {
		t.Errorf("a number of GPUs without names: got %v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range runoptions.Known() {
		f.Add("--" + name + " 1")
		f.Add("--" + name + "='host'")
	}
	f.Fuzz(func(t *testing.T, text string) {
		o, err := runoptions.Parse(text)
		if err != nil {
			return
		}
		if err := o.Apply(&container.HostConfig{}, nil); err != nil {
			t.Errorf("%q was accepted, but cannot be applied: %v", text, err)
		}
		if !slices.IsSorted(o.Names()) {
			t.Errorf("names %q", o.Names())
		}
	})
}
