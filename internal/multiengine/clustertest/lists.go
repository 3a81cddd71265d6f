package clustertest

import (
	"encoding/json"
	"io"
	"testing"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/images"
)

// NamesIn returns the names in a list of networks or volumes.
func NamesIn(t *testing.T, list []byte) []string {
	t.Helper()
	var entries []struct{ Name string }
	if err := json.Unmarshal(list, &entries); err != nil {
		t.Fatalf("%v in %s", err, list)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// ListNetworks returns the names of the networks that a list shows.
func ListNetworks(t *testing.T, c *multiengine.Cluster, filters ...string) []string {
	t.Helper()
	body, err := c.Networks.ListNetworks(t.Context(), apifilter.New(filters...))
	if err != nil {
		t.Fatal(err)
	}
	return NamesIn(t, body)
}

// CreateNetwork creates a network and returns its ID.
func CreateNetwork(t *testing.T, c *multiengine.Cluster, body string) string {
	t.Helper()
	answer, err := c.Networks.CreateNetwork(t.Context(), []byte(body), apiversion.Max)
	if err != nil {
		t.Fatal(err)
	}
	var created struct{ ID string }
	if err := json.Unmarshal(answer, &created); err != nil || len(created.ID) != 64 {
		t.Fatalf("answer %s: %v", answer, err)
	}
	return created.ID
}

// ListVolumes returns the names of the volumes that a list shows.
func ListVolumes(t *testing.T, c *multiengine.Cluster, filters ...string) []string {
	t.Helper()
	body, err := c.Volumes.ListVolumes(t.Context(), apifilter.New(filters...))
	if err != nil {
		t.Fatal(err)
	}
	var list struct{ Volumes json.RawMessage }
	if err := json.Unmarshal(body, &list); err != nil {
		t.Fatal(err)
	}
	return NamesIn(t, list.Volumes)
}

// Discard ignores the progress of an image operation.
func Discard([]byte) error { return nil }

// Load loads an archive of images into all engines.
func Load(t *testing.T, c *multiengine.Cluster, archive io.Reader) error {
	t.Helper()
	return c.Images.LoadImages(t.Context(), images.LoadOptions{Body: io.NopCloser(archive)}, Discard)
}
