package multiengine_test

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRunHere_prefersThisMachinesObjectsOfAName(t *testing.T) {
	engines := enginetest.StartMany(t, 7)
	for _, e := range engines {
		e.AddContainer(enginetest.Container{Name: "agent"})
		e.AddNetwork(enginetest.Network{Name: "net", Labels: map[string]string{"on": e.Name()}})
		e.AddVolume(enginetest.Volume{Name: "data", Labels: map[string]string{"on": e.Name()}})
	}
	for _, runHere := range []bool{false, true} {
		cfg := multiengine.Config{OwnNode: func() string { return "n7" }, RunHere: runHere}
		c := new(clustertest.Swarm).Manage(t, cfg, engines...)
		check := func(what string, answer []byte, err error) {
			t.Helper()
			own := err == nil && strings.Contains(string(answer), `"n7"`)
			ambiguous := strings.Contains(clustertest.ErrText(err), "ambiguous")
			if own != runHere || ambiguous == runHere {
				t.Errorf("%s, with RunHere %t: got %s, %v", what, runHere, answer, err)
			}
		}
		answer, err := c.Containers.Inspect(t.Context(), "agent", nil, apiversion.Base)
		check("container", answer, err)
		answer, err = c.Networks.InspectNetwork(t.Context(), "net", nil, apiversion.Base)
		check("network", answer, err)
		answer, err = c.Volumes.InspectVolume(t.Context(), "data", apiversion.Max)
		check("volume", answer, err)
	}
}

func TestRunHere_showsThisMachineLikeOneEngine(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(enginetest.Container{Name: "here"})
	engines[1].AddContainer(enginetest.Container{Name: "there"})
	for _, runHere := range []bool{false, true} {
		cfg := multiengine.Config{OwnNode: func() string { return "n1" }, RunHere: runHere}
		c := new(clustertest.Swarm).Manage(t, cfg, engines...)
		raw, err := clustertest.ListJSON(c, containers.ListOptions{All: true})
		list := string(raw)
		if err != nil || strings.Contains(list, "/n1/here") == runHere || !strings.Contains(list, "/n2/there") {
			t.Errorf("with RunHere %t: got the list %s, %v", runHere, list, err)
		}
		if got := c.Reporter.Info().Images; (got == 1) != runHere {
			t.Errorf("with RunHere %t: info counts %d images", runHere, got)
		}
	}
}

func TestFindLocal_findsASwarmNetworkByAPrefixOfItsID(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	engines[0].AddNetwork(enginetest.Network{Name: "gwn"})
	swarm := &clustertest.Swarm{Networks: map[string]string{"gwn3ss29xwq5jy5qxpttvuxh0": "overlay"}}
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	for ref, want := range map[string]string{"gwn3ss29xwq5": "overlay", "gwn3": "overlay", "gwn": "gwn", "x": "x"} {
		if got, _ := c.Networks.FindLocal(ref); got != want {
			t.Errorf("%s is the network %s, want %s", ref, got, want)
		}
	}
}

// runningHere returns the manager n1 of a swarm with these engines, with RunHere.
func runningHere(t *testing.T, swarm *clustertest.Swarm, engines ...*enginetest.Engine) *multiengine.Cluster {
	t.Helper()
	return swarm.Manage(t, multiengine.Config{OwnNode: func() string { return "n1" }, RunHere: true}, engines...)
}

// nodesWithVolume returns the names of the nodes that have a volume, separated by spaces.
func nodesWithVolume(c *multiengine.Cluster, name string) string {
	var nodes []string
	for _, e := range c.Engines() {
		if slices.ContainsFunc(e.Volumes(), func(v *engine.Volume) bool { return v.Name == name }) {
			nodes = append(nodes, e.Name())
		}
	}
	return strings.Join(nodes, " ")
}

func TestRunHere_removesOnlyThisMachinesVolumeOfAName(t *testing.T) {
	onN1 := &state.VolumeRecord{NodeID: "n1", NodeName: "n1"}
	onN2 := &state.VolumeRecord{NodeID: "n2", NodeName: "n2"}
	moved := &state.VolumeRecord{NodeID: "n2", NodeName: "n2", Copies: map[string]state.VolumeCopy{"n1": {}}}
	for name, tc := range map[string]struct {
		on, ref   string
		force     bool
		record    *state.VolumeRecord
		left, err string
	}{
		"on both":                      {on: "n1 n2", ref: "qq", left: "n2"},
		"only elsewhere":               {on: "n2", ref: "qq", left: "n2", err: "n2/qq"},
		"only elsewhere, with force":   {on: "n2", ref: "qq", force: true, left: "n2"},
		"with its node":                {on: "n1 n2", ref: "n2/qq", left: "n1"},
		"of a service":                 {on: "n2", ref: "qq", record: onN2},
		"of a service, and another":    {on: "n1 n2", ref: "qq", record: onN1, left: "n2"},
		"beside that of a service":     {on: "n1 n2", ref: "qq", record: onN2, left: "n2"},
		"an older copy of a service's": {on: "n1 n2", ref: "qq", record: moved, left: "n1 n2", err: "n1/qq"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			for _, e := range engines {
				if strings.Contains(tc.on, e.Name()) {
					e.AddVolume(enginetest.Volume{Name: "qq"})
				}
			}
			swarm := new(clustertest.Swarm)
			swarm.SetVolume("qq", tc.record)
			c := runningHere(t, swarm, engines...)
			err := c.Volumes.RemoveVolume(t.Context(), tc.ref, tc.force)
			if (err != nil) != (tc.err != "") || !strings.Contains(clustertest.ErrText(err), tc.err) {
				t.Errorf("got the error %v, want %q", err, tc.err)
			}
			if got := nodesWithVolume(c, "qq"); got != tc.left {
				t.Errorf("the volume is left on %q, want %q", got, tc.left)
			}
		})
	}
}

func TestRunHere_createsLocalVolumesOnThisMachine(t *testing.T) {
	c := runningHere(t, new(clustertest.Swarm), enginetest.StartMany(t, 2)...)
	for name, tc := range map[string]struct{ body, want string }{
		"plain":  {`{"Name":"plain"}`, "n1"},
		"local":  {`{"Name":"local","Driver":"local"}`, "n1"},
		"far":    {`{"Name":"n2/far"}`, "n2"},
		"listed": {`{"Name":"listed","Labels":{"` + state.LabelWhitelists + `":"[\"node==n1|n2\"]"}}`, "n1 n2"},
	} {
		_, err := c.Volumes.CreateVolume(t.Context(), []byte(tc.body), apiversion.Max)
		if got := nodesWithVolume(c, name); err != nil || got != tc.want {
			t.Errorf("%s is on %q, want %q: %v", name, got, tc.want, err)
		}
	}
}

func TestRunHere_prunesOtherNodesOnlyByAFilter(t *testing.T) {
	for filter, want := range map[string]string{"all=true": "n1", "all=true node=n2": "n2"} {
		engines := enginetest.StartMany(t, 2)
		for _, e := range engines {
			e.AddVolume(enginetest.Volume{Name: e.Name()})
		}
		c := runningHere(t, new(clustertest.Swarm), engines...)
		answer, err := c.Volumes.PruneVolumes(t.Context(), apifilter.New(strings.Fields(filter)...), apiversion.Max)
		if err != nil || !strings.Contains(string(answer), `["`+want+`"]`) {
			t.Errorf("%s: got %s, %v; want only %s", filter, answer, err, want)
		}
	}
}

func TestRunHere_keepsOtherNodesOwnImagesOfAName(t *testing.T) {
	ours, theirs := "sha256:"+clustertest.ID("a"), "sha256:"+clustertest.ID("b")
	for _, managers := range [][]string{nil, {"n2"}} {
		engines := enginetest.StartMany(t, 3)
		engines[0].AddImage(enginetest.Image{ID: ours, Tags: []string{"myapp:latest"}, Created: 1})
		engines[1].AddImage(enginetest.Image{ID: theirs, Tags: []string{"myapp:latest"}, Created: 2})
		engines[2].AddImage(enginetest.Image{ID: ours, Tags: []string{"myapp:latest"}, Created: 1})
		engines[1].AddContainer(enginetest.Container{Image: "myapp", ImageID: theirs})
		c := runningHere(t, &clustertest.Swarm{Managers: managers}, engines...)
		remove := func(ref, wantLeft string) error {
			t.Helper()
			_, err := c.Images.RemoveImage(t.Context(), ref, nil, apiversion.Max)
			left := ""
			for _, e := range c.Engines() {
				if len(e.Images().All) > 0 {
					left += e.Name()
				}
			}
			if left != wantLeft {
				t.Errorf("managers %v: rmi %s leaves images on %q, want %q: %v", managers, ref, left, wantLeft, err)
			}
			return err
		}
		if err := errors.Join(c.Images.CheckUnused(t.Context(), "myapp"), remove("myapp", "n2")); err != nil {
			t.Errorf("managers %v: %v", managers, err)
		}
		if err := remove("myapp", "n2"); !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), "b00000000000") {
			t.Errorf("managers %v: an image that only n2 has: %v", managers, err)
		}
	}
}

func TestRunHere_removesANetworkOfAnotherNodeOnlyWithItsNode(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddNetwork(enginetest.Network{Name: "net"})
	c := runningHere(t, new(clustertest.Swarm), engines...)
	if err := c.Networks.RemoveNetwork(t.Context(), "net"); !strings.Contains(clustertest.ErrText(err), "n2/net") {
		t.Errorf("by its plain name: %v", err)
	}
	if err := c.Networks.RemoveNetwork(t.Context(), "n2/net"); err != nil {
		t.Errorf("with its node: %v", err)
	}
}

func TestRunHere_hidesOtherMachinesProjectsFromCompose(t *testing.T) {
	const project = "com.docker.compose.project"
	engines := enginetest.StartMany(t, 3)
	add := func(node int, name string, labels ...string) {
		all := map[string]string{project: "shop"}
		for _, key := range labels {
			all[key] = name
		}
		engines[node-1].AddContainer(enginetest.Container{Name: name, Labels: all})
	}
	add(1, "here")
	add(2, "workers-own")
	add(2, "placed", state.LabelSwarmID)
	add(3, "managers-own", state.LabelSwarmID)
	add(3, "constrained", state.LabelSwarmID, state.LabelConstraints)
	for _, e := range engines {
		e.AddNetwork(enginetest.Network{Name: "on-" + e.Name(), Labels: map[string]string{project: "shop"}})
	}
	c := runningHere(t, &clustertest.Swarm{Managers: []string{"n3"}}, engines...)
	for filter, want := range map[string]struct {
		containers string
		networks   int
	}{
		"label=" + project + "=shop":         {"constrained here placed", 1},
		"label=" + project + "=shop node=n2": {"placed workers-own", 1},
		"label=" + project:                   {"constrained here managers-own placed workers-own", 3},
	} {
		filters := strings.Fields(filter)
		list, err := clustertest.ListJSON(c, containers.ListOptions{All: true, Filters: apifilter.New(filters...)})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, entry := range clustertest.Decode[[]struct{ Names []string }](t, list) {
			names = append(names, path.Base(entry.Names[0]))
		}
		slices.Sort(names)
		if got := strings.Join(names, " "); got != want.containers {
			t.Errorf("%s: got the containers %q, want %q", filter, got, want.containers)
		}
		if got := clustertest.ListNetworks(t, c, filters...); len(got) != want.networks {
			t.Errorf("%s: got the networks %v, want %d", filter, got, want.networks)
		}
	}
}
