package clustertest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

// Create creates a container and returns its ID.
func Create(ctx context.Context, c *multiengine.Cluster, name, body string) (string, error) {
	query := url.Values{}
	if name != "" {
		query.Set("name", name)
	}
	answer, err := c.Creator.Create(ctx, create.Options{Query: query, Body: []byte(body)})
	if err != nil {
		return "", err
	}
	var created struct {
		ID string `json:"Id"`
	}
	return created.ID, json.Unmarshal(answer, &created)
}

// NodeOf returns the name of the engine that has a container.
func NodeOf(t *testing.T, c *multiengine.Cluster, ref string) string {
	t.Helper()
	found, err := c.Find(t.Context(), ref)
	if err != nil {
		t.Fatal(err)
	}
	return found.Engine.Name()
}

// UseContainerdStore makes engines report containerd's image store.
func UseContainerdStore(engines ...*enginetest.Engine) {
	for _, e := range engines {
		e.Say("/info", map[string]any{"DriverStatus": [][]string{{"driver-type", "io.containerd.snapshotter.v1"}}})
	}
}

// AddBusybox adds the image busybox:latest to engines.
func AddBusybox(engines ...*enginetest.Engine) {
	for _, e := range engines {
		e.AddImage(enginetest.Image{Tags: []string{"busybox:latest"}, Digests: []string{"busybox@sha256:" + ID("b")}})
	}
}

// Publishing returns the body of a create that publishes a port.
func Publishing(port, host string) string {
	return `{"Image":"busybox","HostConfig":{"PortBindings":{"` + port + `":[{"HostPort":"` + host + `"}]}}}`
}

// AddContainers adds n running containers to an engine.
func AddContainers(e *enginetest.Engine, n int) {
	for i := range n {
		e.AddContainer(enginetest.Container{Name: fmt.Sprint(e.Name(), "-", i), Image: "busybox", Running: true})
	}
}

// ListJSON returns a list as clients get it.
func ListJSON(c *multiengine.Cluster, o containers.ListOptions) ([]byte, error) {
	list, err := c.Containers.List(context.Background(), o)
	if err != nil {
		return nil, err
	}
	var body bytes.Buffer
	err = list.Write(&body)
	return body.Bytes(), err
}

// ListNames returns the names of the listed containers, without their nodes.
func ListNames(t *testing.T, c *multiengine.Cluster, o containers.ListOptions) string {
	t.Helper()
	body, err := ListJSON(c, o)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, entry := range Decode[[]struct{ Names []string }](t, body) {
		names = append(names, entry.Names[0][strings.LastIndex(entry.Names[0], "/")+1:])
	}
	return strings.Join(names, " ")
}

// ShownNames returns the names in the output of docker ps -a --no-trunc that include the node.
func ShownNames(t *testing.T, c *multiengine.Cluster) (names []string) {
	t.Helper()
	list, err := ListJSON(c, containers.ListOptions{All: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range Decode[[]struct{ Names []string }](t, list) {
		names = append(names, one.Names[1:]...)
	}
	return names
}

// InfoRows returns an engine's lines of `docker info`, without those that depend on the time.
func InfoRows(c *multiengine.Cluster, address string) map[string]string {
	out := map[string]string{}
	mine := false
	for _, row := range c.Reporter.Info().SystemStatus {
		key, isPart := strings.CutPrefix(row[0], "  └ ")
		switch {
		case !isPart:
			if mine = row[1] == address; mine {
				out["Name"] = strings.TrimSpace(row[0])
			}
		case mine && key != "UpdatedAt":
			out[key] = row[1]
		}
	}
	return out
}

// CPUShares returns the CPU shares that an engine received for a container.
func CPUShares(t *testing.T, e *enginetest.Engine, name string) int64 {
	t.Helper()
	made := Named(e, name)
	if made == nil {
		t.Fatalf("%s has no container %s", e.Name(), name)
	}
	return Decode[struct{ HostConfig struct{ CpuShares int64 } }](t, made.Config).HostConfig.CpuShares
}
