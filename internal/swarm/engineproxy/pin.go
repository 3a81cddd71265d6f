package engineproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/registry"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/swarmapi"
)

var _ swarmapi.Registry = (*upstream)(nil)

// Pin returns image with its current digest. It asks the registry through the engine.
func (u *upstream) Pin(ctx context.Context, image, auth string) (string, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return "", dockerapi.Invalid("%v", err)
	}
	if _, is := named.(reference.Digested); is {
		return image, nil
	}
	named = reference.TagNameOnly(named)
	out, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/distribution/"+reference.FamiliarString(named)+"/json", http.NoBody)
	if err != nil {
		return "", err
	}
	if auth != "" {
		out.Header.Set("X-Registry-Auth", auth)
	}
	resp, err := u.ask(out)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := engine.ReadBody(resp.Body)
	if err != nil {
		return "", err
	}
	if resp.StatusCode != http.StatusOK {
		var refusal struct{ Message string }
		_ = json.Unmarshal(body, &refusal)
		return "", fmt.Errorf("the engine could not query the registry: %s: %s", resp.Status, refusal.Message)
	}
	var found registry.DistributionInspect
	if err := json.Unmarshal(body, &found); err != nil {
		return "", fmt.Errorf("decode the registry's response: %w", err)
	}
	pinned, err := reference.WithDigest(named, found.Descriptor.Digest)
	if err != nil {
		return "", err
	}
	return reference.FamiliarString(pinned), nil
}
