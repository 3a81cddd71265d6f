package create_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// Engines allocate ports when containers start, and then reject the start.
func TestCreate_portIsInUseOnAllEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	on := map[string]int{}
	for range 3 {
		id, err := clustertest.Create(t.Context(), c, "", clustertest.Publishing("80/tcp", "80"))
		if err != nil {
			t.Fatal(err)
		}
		on[clustertest.NodeOf(t, c, id)]++
		if len(on) == 1 && on["n1"]+on["n2"] == 2 {
			t.Fatal("the second is not on the engine with the free port")
		}
	}
}

// Docker Compose creates the new container while the old one is running, and removes the old
// one before it starts the new one.
func TestCreate_composeReplacementStaysOnItsNode(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 5)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	body := func(env, label string) string {
		return `{"Image":"busybox","Env":[` + env + `],"Labels":{` + label + `},"HostConfig":{"NanoCpus":1000000000,"PortBindings":{"80/tcp":[{"HostPort":"80"}]}}}`
	}
	if _, err := clustertest.Create(t.Context(), c, "shop-web-1", body(`"constraint:node==n2"`, "")); err != nil {
		t.Fatal(err)
	}
	replace := `"com.docker.compose.replace":"shop-web-1"`
	for _, tc := range []struct{ name, env, on string }{
		{"0123456789ab_shop-web-1", "", "n2"},
		{"ba9876543210_shop-web-1", `"constraint:node==n1"`, "n1"},
	} {
		id, err := clustertest.Create(t.Context(), c, tc.name, body(tc.env, replace))
		if err != nil {
			t.Fatal(err)
		}
		if on := clustertest.NodeOf(t, c, id); on != tc.on {
			t.Errorf("%s is on %s, want %s", tc.name, on, tc.on)
		}
	}
}

// Ansible removes the old container before it creates the new one, Portainer stops and renames it.
func TestCreate_replacementByNameStaysOnTheNodeOfItsPorts(t *testing.T) {
	remove := func(c *multiengine.Cluster, old string) error { return c.Remove(t.Context(), old, nil) }
	rename := func(c *multiengine.Cluster, old string) error { return c.Rename(t.Context(), old, "web-old") }
	for _, tc := range []struct {
		name    string
		give    func(*multiengine.Cluster, string) error
		running bool // the old container, also afterwards
		taken   bool // the port, by another container, in between
		body    string
		on      string
	}{
		{name: "removed", give: remove, body: clustertest.Publishing("80/tcp", "80"), on: "n2"},
		{name: "renamed", give: rename, body: clustertest.Publishing("80/tcp", "80"), on: "n2"},
		{name: "renamed and running", give: rename, running: true, body: clustertest.Publishing("80/tcp", "80"), on: "n1"},
		{name: "without a port", give: remove, body: `{"Image":"busybox"}`, on: "n1"},
		{name: "its port is taken", give: remove, taken: true, body: clustertest.Publishing("80/tcp", "80"), on: "n1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			clustertest.AddBusybox(engines...)
			clustertest.AddContainers(engines[1], 5)
			port := map[string]any{"PortBindings": map[string]any{"80/tcp": []map[string]string{{"HostPort": "80"}}}}
			old := engines[1].AddContainer(enginetest.Container{Name: "web", Image: "busybox", Running: tc.running, HostConfig: port})
			c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
			if err := tc.give(c, old); err != nil {
				t.Fatal(err)
			}
			if tc.taken {
				engines[1].AddContainer(enginetest.Container{Name: "other", Image: "busybox", Running: true, HostConfig: port})
				enginetest.Eventually(t, "it is known", func() bool { _, err := c.Container("other"); return err == nil })
			}
			id, err := clustertest.Create(t.Context(), c, "web", tc.body)
			if err != nil {
				t.Fatal(err)
			}
			if on := clustertest.NodeOf(t, c, id); on != tc.on {
				t.Errorf("on %s, want %s", on, tc.on)
			}
		})
	}
}
