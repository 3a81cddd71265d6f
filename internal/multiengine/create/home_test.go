package create_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// busyManager returns the manager n1 of two nodes. The strategy prefers n2, which has the container and the network
// "far". Only n2 has used the volume "theirs", and it was the last to use "both".
func busyManager(t *testing.T, swarm *clustertest.Swarm, runHere bool) *multiengine.Cluster {
	t.Helper()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[0], 9)
	engines[1].AddContainer(enginetest.Container{Name: "far", Image: "busybox"})
	engines[1].AddNetwork(enginetest.Network{Name: "far"})
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "theirs"})
		e.AddVolume(enginetest.Volume{Name: "both"})
	}
	engines[0].AddContainer(enginetest.Container{Name: "earlier", Mounts: volumeAt("both"), Created: 1})
	engines[1].AddContainer(enginetest.Container{Name: "later", Mounts: volumeAt("both"), Created: 2})
	engines[1].AddContainer(enginetest.Container{Name: "only", Mounts: volumeAt("theirs"), Created: 2})
	cfg := multiengine.Config{OwnNode: func() string { return "n1" }, RunHere: runHere}
	return swarm.Manage(t, cfg, engines...)
}

// outcome creates a container with these fields, and removes it. It returns its node and warnings, or the error.
func outcome(t *testing.T, c *multiengine.Cluster, fields string) string {
	t.Helper()
	body := []byte(`{"Image":"busybox",` + fields + `}`)
	answer, err := c.Creator.Create(t.Context(), create.Options{Body: body, Version: c.APIVersion()})
	if err != nil {
		return "refused: " + err.Error()
	}
	var created struct {
		ID       string
		Warnings []string
	}
	if err := json.Unmarshal(answer, &created); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(append([]string{clustertest.NodeOf(t, c, created.ID)}, created.Warnings...), ": ")
	if err := c.Remove(t.Context(), created.ID, nil); err != nil {
		t.Fatal(err)
	}
	return got
}

func wantOutcomes(t *testing.T, c *multiengine.Cluster, cases map[string]string) {
	t.Helper()
	for fields, want := range cases {
		if got := outcome(t, c, fields); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", fields, got, want)
		}
	}
}

func hostConfig(fields string) string { return `"HostConfig":{` + fields + `}` }

func volumeWith(options string) string {
	return hostConfig(`"Mounts":[{"Type":"volume","Target":"/d",` +
		`"VolumeOptions":{"DriverConfig":{"Options":{` + options + `}}}}]`)
}

const siteBind = `"Binds":["/site:/www"]`

func TestCreate_keepsContainersThatUseTheMachineOnIt(t *testing.T) {
	wantOutcomes(t, busyManager(t, &clustertest.Swarm{}, false), map[string]string{
		hostConfig(siteBind): "n1",
		hostConfig(`"Mounts":[{"Type":"bind","Source":"/a","Target":"/b"}]`): "n1",
		volumeWith(`"type":"none","o":"bind","device":"/a"`):                 "n1",
		hostConfig(`"Devices":[{"PathOnHost":"/dev/fuse"}]`):                 "n1",
		hostConfig(`"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1"}]}`):     "n1",
		hostConfig(`"NetworkMode":"host"`):                                   "n1",
		hostConfig(`"PidMode":"host"`):                                       "n1",
		hostConfig(`"IpcMode":"host"`):                                       "n1",
		hostConfig(`"UTSMode":"host"`):                                       "n1",
		hostConfig(`"Privileged":true`):                                      "n1",

		hostConfig(``): "n2",
		hostConfig(`"Binds":["/anonymous","named:/d"]`):                "n2",
		volumeWith(`"type":"cifs","device":"//server/share"`):          "n2",
		hostConfig(`"PortBindings":{"80/tcp":[{"HostIp":"0.0.0.0"}]}`): "n2",
	})
}

func TestCreate_movesABindMountOnlyWhereTheUserSays(t *testing.T) {
	with := func(env string) string { return `"Env":["` + env + `"],` + hostConfig(siteBind) }
	const stays = "\nthe container stays on the machine that was asked because of the bind mount of /site"
	for _, runHere := range []bool{false, true} {
		swarm := &clustertest.Swarm{}
		swarm.SetVolume("db", &state.VolumeRecord{NodeID: "n2", NodeName: "n2"})
		wantOutcomes(t, busyManager(t, swarm, runHere), map[string]string{
			with("constraint:node==n2"):        "n2",
			with("constraint:node==~n2"):       "n2",
			with("affinity:container==far"):    "n2",
			with("constraint:node!=n3"):        "n1",
			with("constraint:node==~n3"):       "n1",
			with("reschedule:on-node-failure"): "n1: if the container moves",

			hostConfig(siteBind + `,"NetworkMode":"n2/far"`): "n2",
			hostConfig(`"Binds":["/site:/www","n2/db:/db"]`): "n2",
			hostConfig(siteBind + `,"NetworkMode":"far"`):    "refused: network far is on node n2" + stays,
			hostConfig(siteBind + `,"VolumesFrom":["far"]`):  "refused: container far is on node n2" + stays,
			hostConfig(`"Binds":["/site:/www","db:/db"]`):    "refused: volume db is on node n2" + stays,

			`"Labels":{"com.docker.compose.replace":"far"},` + hostConfig(siteBind): "n2: the container replaces one",
		})
	}
}

func TestCreate_withRunHereLeavesTheMachineOnlyForAReason(t *testing.T) {
	c := busyManager(t, &clustertest.Swarm{}, true)
	wantOutcomes(t, c, map[string]string{
		hostConfig(``):                          "n1",
		hostConfig(`"Memory":1125899906842624`): "n1",
		`"Env":["constraint:node==*"]`:          "n2",
		hostConfig(`"VolumesFrom":["far"]`):     "n2",
		hostConfig(`"NetworkMode":"far"`):       "n2",
	})
	wantOutcomes(t, c, map[string]string{
		hostConfig(`"Binds":["theirs:/d"]`): "n2: the container is not on this machine, because volume theirs is on",
		hostConfig(`"Binds":["both:/d"]`):   "n1",
	})
}

func TestCreate_staysOnADrainedManagerButNotOnAReadOnlyOne(t *testing.T) {
	wantOutcomes(t, busyManager(t, &clustertest.Swarm{Drained: "n1"}, false), map[string]string{
		hostConfig(siteBind): "n1",
		hostConfig(siteBind + `,"Memory":1125899906842624`): "refused: Unable to find a node",
	})
	wantOutcomes(t, busyManager(t, &clustertest.Swarm{ReadOnly: "n1"}, true), map[string]string{
		hostConfig(``): "refused: managers cannot change this machine's engine",
		`"Env":["constraint:node!=n3"],` + hostConfig(siteBind): "refused: managers cannot change",
		`"Env":["constraint:node!=n1"],` + hostConfig(siteBind): "n2",
	})
}

func TestCreateNetwork_prefersTheManagersOwnNode(t *testing.T) {
	for _, tc := range []struct {
		drained string
		runHere bool
		want    string
	}{{"", false, "n1"}, {"n1", false, "n2"}, {"n1", true, "n1"}} {
		c := busyManager(t, &clustertest.Swarm{Drained: tc.drained}, tc.runHere)
		clustertest.CreateNetwork(t, c, `{"Name":"project"}`)
		wantOutcomes(t, c, map[string]string{hostConfig(`"NetworkMode":"project"`): tc.want})
	}
}

func TestCreate_namesADrainedNodeThatTheContainerNeeds(t *testing.T) {
	const drained = "node n1 is drained or paused"
	for _, runHere := range []bool{false, true} {
		c := busyManager(t, &clustertest.Swarm{Drained: "n1"}, runHere)
		for fields, want := range map[string]bool{
			hostConfig(`"VolumesFrom":["earlier"]`): !runHere,
			hostConfig(`"Links":["earlier:e"]`):     !runHere,
			`"Env":["constraint:node==n1"]`:         true,
			`"Env":["constraint:node==n9"]`:         false,
		} {
			if got := outcome(t, c, fields); strings.Contains(got, drained) != want {
				t.Errorf("%s, with RunHere %t: got %q", fields, runHere, got)
			}
		}
	}
	wantOutcomes(t, busyManager(t, &clustertest.Swarm{Drained: "n1"}, true), map[string]string{
		hostConfig(`"VolumesFrom":["earlier"]`): "n1",
		hostConfig(`"Links":["earlier:e"]`):     "n1",
	})
}

func TestCreate_namesAReadOnlyNodeThatTheContainerNeeds(t *testing.T) {
	c := busyManager(t, &clustertest.Swarm{ReadOnly: "n2"}, false)
	if got := outcome(t, c, `"Env":["constraint:node==n2"]`); !strings.Contains(got, "node n2 takes no containers") {
		t.Errorf("got %q", got)
	}
}
