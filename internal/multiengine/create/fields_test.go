package create_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

// The client has negotiated API 1.51 before an engine with API 1.41 joined.
func TestCreate_choosesEngineThatSupportsAllFields(t *testing.T) {
	old, young := enginetest.Start(t, enginetest.Config{Name: "old"}), enginetest.Start(t, enginetest.Config{Name: "young", API: "1.47"})
	for _, e := range []*enginetest.Engine{old, young} {
		e.AddImage(enginetest.Image{Tags: []string{"busybox:latest"}})
	}
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), old, young)
	for _, tc := range []struct {
		name, body string
		minor      int
		want       string // a node, or part of the error
	}{
		{"a field that all engines know", `"Healthcheck":{"Interval":1}`, 51, "old"},
		{"an interval at the start", `"Healthcheck":{"StartInterval":1}`, 51, "young"},
		{"two networks", `"NetworkingConfig":{"EndpointsConfig":{"bridge":{},"host":{}}}`, 51, "young"},
		{"an address of an endpoint", `"NetworkingConfig":{"EndpointsConfig":{"bridge":{"MacAddress":"02:42:ac:11:00:02"}}}`, 51, "young"},
		{"a field that no engine knows", `"HostConfig":{"Mounts":[{"Type":"image"}]}`, 51, "API 1.48, which a mount of type image needs"},
		{"a field that the client's version lacks", `"Healthcheck":{"StartInterval":1}`, 43, "old"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			body := `{"Image":"busybox",` + tc.body + `}`
			answer, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(body), Version: apiversion.Version{Major: 1, Minor: tc.minor}})
			if err != nil {
				if !strings.Contains(err.Error(), tc.want) {
					t.Fatal(err)
				}
				return
			}
			id := clustertest.Decode[struct {
				ID string `json:"Id"`
			}](t, answer).ID
			if got := clustertest.NodeOf(t, c, id); got != tc.want {
				t.Errorf("it is on %s, not on %s", got, tc.want)
			}
			if err := c.Remove(t.Context(), id, nil); err != nil {
				t.Error(err)
			}
		})
	}
}
