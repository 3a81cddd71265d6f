package docker_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// The engine would say that the network does not exist, although only the managers can know that.
func TestProvide_saysWhyTheManagersDoNotAnswer(t *testing.T) {
	for _, c := range []struct {
		name       string
		isInEngine bool
		answer     codes.Code
		want       string
	}{
		{"no leader", false, codes.Unavailable, "network town is not on this node, and the managers cannot provide it: why"},
		{"no leader, but the node has the network", true, codes.Unavailable, ""},
		{"no such network", false, codes.NotFound, ""},
		{"managers of Docker", false, codes.Unimplemented, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			engine := newFake(t)
			engine.Handle("GET", "/networks/town", http.NotFound)
			if c.isInEngine {
				engine.replies("GET", "/networks/town", `{"Name":"town","Labels":{"skep.network":"net1"}}`)
			}
			find := func(context.Context, string) (*swarmv1.Network, error) { return nil, status.Error(c.answer, "why") }
			release, err := run(t, engine).Provide(t.Context(), "town", find)
			release()
			if c.want == "" && err != nil || c.want != "" && (!errdefs.IsUnavailable(err) || err.Error() != c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
