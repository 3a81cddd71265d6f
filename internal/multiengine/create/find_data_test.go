package create_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/testing/enginetest"
)

// withSizes starts an engine for each size, with the volume data of the Compose project shop.
func withSizes(t *testing.T, sizes ...int) []*enginetest.Engine {
	t.Helper()
	engines := enginetest.StartMany(t, len(sizes))
	clustertest.AddBusybox(engines...)
	for i, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data", Labels: map[string]string{"com.docker.compose.project": "shop"}})
		usage := fmt.Sprintf(`{"Volumes":[{"Name":"data","UsageData":{"Size":%d}}]}`, sizes[i])
		e.Handle("GET", "/system/df", clustertest.Respond(usage))
	}
	return engines
}

// createWithWarnings returns the node of a new container, and the warnings of its create.
func createWithWarnings(t *testing.T, c *multiengine.Cluster, body string) (node, warnings string) {
	t.Helper()
	answer, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	created := clustertest.Decode[struct {
		ID       string
		Warnings []string
	}](t, answer)
	return clustertest.NodeOf(t, c, created.ID), strings.Join(created.Warnings, "\n")
}

func wantWarning(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}

func TestCreate_findsTheDataOfAVolumeWithoutAKnownUse(t *testing.T) {
	for name, tc := range map[string]struct {
		sizes         []int
		node, warning string
	}{
		"one has data":         {[]int{0, 0, 7}, "n3", ""},
		"two have data":        {[]int{0, 7, 7}, "n2", "has data on 2 nodes"},
		"the others are empty": {[]int{0, -1, 0}, "n2", ""},
		"one cannot tell":      {[]int{-1, 0, 7}, "n3", "may have data on node n1"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := withSizes(t, tc.sizes...)
			c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
			// The user does not see the warnings of a network, or of a create that fails.
			clustertest.CreateNetwork(t, c, `{"Name":"shop_default","Labels":{"com.docker.compose.project":"shop"}}`)

			node, warnings := createWithWarnings(t, c, withData)
			if node != tc.node {
				t.Errorf("on %s, want %s", node, tc.node)
			}
			wantWarning(t, warnings, tc.warning)
			if asked := engines[0].Requests("GET /system/df"); tc.warning == "" && len(asked) != 1 {
				t.Errorf("the engine was asked %v, want one measurement", asked)
			}
		})
	}
}

func TestCreate_isNotMisledByContainersThatHaveNotWrittenTheData(t *testing.T) {
	engines := withSizes(t, 0, 0, 0, 7)
	readOnly := volumeAt("data")
	readOnly[0]["RW"] = false
	engines[0].AddContainer(enginetest.Container{Name: "reader", Mounts: readOnly, Running: true})
	created := engines[1].AddContainer(enginetest.Container{Name: "created", Mounts: volumeAt("data")})
	left := enginetest.Container{Name: "left", Mounts: volumeAt("data"), Created: time.Now().Add(-time.Hour).Unix()}
	engines[2].SetState(engines[2].AddContainer(left), container.State{Status: container.StateExited})
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	if err := c.Remove(t.Context(), created, nil); err != nil {
		t.Fatal(err)
	}

	if node, warnings := createWithWarnings(t, c, withData); node != "n4" || warnings != "" {
		t.Errorf("on %s with the warnings %q, want n4", node, warnings)
	}
}

func TestCreate_doesNotLeaveDataBehindInSilence(t *testing.T) {
	engines := withSizes(t, 0, 7)
	engines[0].AddContainer(enginetest.Container{Name: "cache", Running: true})
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)

	linked := `{"Image":"busybox","HostConfig":{"Binds":["data:/data"],"Links":["cache:cache"]}}`
	_, err := clustertest.Create(t.Context(), c, "", linked)
	if !strings.Contains(clustertest.ErrText(err), "volume data is on node n2") {
		t.Errorf("with a link to another node: got %v", err)
	}
	_, warnings := createWithWarnings(t, c,
		`{"Image":"busybox","Env":["affinity:container==cache"],"HostConfig":{"Binds":["data:/data"]}}`)
	wantWarning(t, warnings, "volume data was last written to on node n2")
}

func TestCreate_warnsIfABindMountKeepsAContainerFromNewerData(t *testing.T) {
	engines := withSizes(t, 7, 7)
	engines[1].AddContainer(enginetest.Container{Name: "db", Mounts: volumeAt("data"), Running: true})
	engines[0].SetState(engines[0].AddContainer(enginetest.Container{Name: "old", Mounts: volumeAt("data")}),
		container.State{Status: container.StateExited})
	c := new(clustertest.Swarm).Manage(t, multiengine.Config{OwnNode: func() string { return "n1" }}, engines...)

	node, warnings := createWithWarnings(t, c, `{"Image":"busybox","HostConfig":{"Binds":["data:/data","/srv:/backup"]}}`)
	if node != "n1" {
		t.Errorf("on %s, want n1", node)
	}
	wantWarning(t, warnings, "volume data was last written to on node n2")
}

// writeUnseen sends the event of a container that has mounted the volume data, and is gone already.
func writeUnseen(t *testing.T, c *multiengine.Cluster, e *enginetest.Engine) {
	t.Helper()
	stream := clustertest.Listen(t, c, events.Options{})
	e.Emit("volume", "mount", "data", map[string]string{"container": "gone", "read/write": "true"})
	for seen := ""; seen != e.Name()+":mount:data"; {
		seen = stream.Next(1)[0]
	}
}

func TestCreate_followsAWriterOfWhichOnlyAnEventIsLeft(t *testing.T) {
	engines := withSizes(t, 7, 7)
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	writeUnseen(t, c, engines[0])
	writeUnseen(t, c, engines[1])

	if node, warnings := createWithWarnings(t, c, withData); node != "n2" || warnings != "" {
		t.Errorf("on %s with the warnings %q, want n2", node, warnings)
	}
}

func TestCreate_measuresVolumesAgainAfterAnEngineWasUnreachable(t *testing.T) {
	engines := withSizes(t, 0, 0)
	c := enginetest.Cluster(t, clustertest.Impatient(), engines...)
	writeUnseen(t, c, engines[0])
	engines[1].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	engines[1].Up()
	enginetest.WaitHealthy(t, c, 2)
	engines[1].Handle("GET", "/system/df", clustertest.Respond(`{"Volumes":[{"Name":"data","UsageData":{"Size":7}}]}`))

	if node, _ := createWithWarnings(t, c, withData); node != "n2" {
		t.Errorf("on %s, want n2", node)
	}
}

func TestCreate_warnsThatAnEngineWhichWasNeverReachedMayHaveTheVolume(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[1].Down()
	c, lists := clustertest.Follow(t, clustertest.Fast(), engines...)
	lists <- clustertest.Addresses(engines...)
	enginetest.WaitHealthy(t, c, 1)

	_, warnings := createWithWarnings(t, c, withData)
	wantWarning(t, warnings, "volume data may have data on node "+engines[1].Address())
	_, warnings = createWithWarnings(t, c, `{"Image":"busybox"}`)
	wantWarning(t, warnings, "")
}

func TestCreate_findsTheNetworkOfAComposeProjectWithItsData(t *testing.T) {
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), withSizes(t, 0, 7, 0)...)
	clustertest.CreateNetwork(t, c, `{"Name":"shop_default","Labels":{"com.docker.compose.project":"shop"}}`)

	body := `{"Image":"busybox","HostConfig":{"Binds":["data:/data"],"NetworkMode":"shop_default"}}`
	if node, _ := createWithWarnings(t, c, body); node != "n2" {
		t.Errorf("on %s, want n2", node)
	}

	body = `{"Image":"busybox","Env":["constraint:node==n3"],"HostConfig":{"NetworkMode":"shop_default"}}`
	_, err := clustertest.Create(t.Context(), c, "", body)
	want := "node n3 was not considered, because network shop_default is on node n2"
	if !strings.Contains(clustertest.ErrText(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestCreate_doesNotIgnoreExpressionsInSilence(t *testing.T) {
	const noList = `{"Image":"busybox","Labels":{"com.docker.swarm.constraints":"[node==n2]"}}`
	engines := withSizes(t, 0, 0)
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	if _, err := clustertest.Create(t.Context(), c, "", noList); !errdefs.IsInvalidArgument(err) {
		t.Errorf("a label that is no JSON list: got %v", err)
	}
	for constraint, want := range map[string]string{
		"node!=n1": "", "rack!=a": "", "node!=/n1|n2x/": "",
		"node!= n1": "excludes no node", "node!=n1|n2": "excludes no node", "node.hostname!=n1": "excludes no node",
	} {
		_, warnings := createWithWarnings(t, c, `{"Image":"busybox","Env":["constraint:`+constraint+`"]}`)
		wantWarning(t, warnings, want)
	}

	c = enginetest.Cluster(t, multiengine.Config{StandaloneSwarm: true}, engines...)
	_, warnings := createWithWarnings(t, c, noList)
	wantWarning(t, warnings, "it is ignored")
}

func TestCreate_waitsForTheVolumeOfAFailedEngineThatHasLeftTheDiscovery(t *testing.T) {
	engines := withSizes(t, 0, 0)
	engines[1].AddContainer(enginetest.Container{Name: "db", Image: "busybox", Mounts: volumeAt("data"), Running: true})
	c, lists := clustertest.Follow(t, clustertest.Impatient(), engines...)
	lists <- clustertest.Addresses(engines...)
	enginetest.WaitHealthy(t, c, 2)
	engines[1].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	lists <- clustertest.Addresses(engines[0])
	lists <- clustertest.Addresses(engines[0]) // it is received after the first has taken effect

	_, err := clustertest.Create(t.Context(), c, "", withData)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "volume data is on node n2, which is unreachable") {
		t.Fatalf("got %v", err)
	}
	chosen := `{"Image":"busybox","Env":["constraint:node==n1"],"HostConfig":{"Binds":["data:/data"]}}`
	if node, _ := createWithWarnings(t, c, chosen); node != "n1" {
		t.Errorf("with a constraint: on %s", node)
	}
}

func TestCreate_saysThatANodeDoesNotAnswerBeforeWhatItLacks(t *testing.T) {
	engines := withSizes(t, 0, 0)
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	clustertest.CreateNetwork(t, c, `{"Name":"n1/front"}`)
	engines[1].Down()
	enginetest.Eventually(t, "n2 is silent", func() bool { return len(c.Answering()) == 1 })

	body := `{"Image":"busybox","Env":["constraint:node==n2"],"HostConfig":{"NetworkMode":"front"}}`
	_, err := clustertest.Create(t.Context(), c, "", body)
	if want := "n2 was not considered, because it does not answer"; !strings.Contains(clustertest.ErrText(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
