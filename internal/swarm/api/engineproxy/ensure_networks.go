package engineproxy

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// ensureNetworks ensures that the engine has the swarm networks that a request names: the engine
// has only those in use on this node. They stay until release is called.
func (p *Proxy) ensureNetworks(r *http.Request) (release func(), err error) {
	var all []func()
	release = func() {
		for _, done := range all {
			done()
		}
	}
	if p.networks == nil || r.Method != http.MethodPost || p.swarm.Status() == "inactive" {
		return release, nil
	}
	_, path, _ := apiversion.CutPath(r.URL.Path)
	var names []string
	if path == "/containers/create" {
		body, err := dockerapi.ReadJSON(r)
		if err != nil {
			return release, err
		}
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		names = networksOf(body)
	} else if ref, ok := strings.CutPrefix(path, "/networks/"); ok {
		if ref, ok = strings.CutSuffix(ref, "/connect"); ok {
			names = []string{ref}
		}
	}
	for _, name := range names {
		done, err := p.networks(r.Context(), name)
		if err != nil {
			return release, err
		}
		all = append(all, done)
	}
	return release, nil
}

// swarmIDLen is the length of the IDs of a swarm's objects.
const swarmIDLen = 25

// withEngineNetwork returns a request to connect or disconnect a container in which the ID of a swarm network is
// replaced by that of the engine's part of it. It returns r itself if there is nothing to replace.
func (p *Proxy) withEngineNetwork(r *http.Request) *http.Request {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	rest, isNetwork := strings.CutPrefix(path, "/networks/")
	id, operation, _ := strings.Cut(rest, "/")
	if !isNetwork || len(id) != swarmIDLen || (operation != "connect" && operation != "disconnect") {
		return r
	}
	query := url.Values{"filters": {apifilter.New("label=" + skeplabel.Network + "=" + id).String()}}
	ctx, cancel := shortContext(r)
	defer cancel()
	body, err := p.engine.get(ctx, "/networks?"+query.Encode(), nil)
	var parts []struct{ ID string }
	if err != nil || json.Unmarshal(body, &parts) != nil || len(parts) != 1 {
		return r // after an error, the request itself fails and reports it
	}
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = strings.TrimSuffix(r.URL.Path, rest)+parts[0].ID+"/"+operation, ""
	return r
}

// networksOf returns the networks named in the body of a container create request,
// without those that every engine has. If the body cannot be decoded, the engine returns
// the error.
func networksOf(create []byte) []string {
	var want struct {
		HostConfig       struct{ NetworkMode string }
		NetworkingConfig struct{ EndpointsConfig map[string]json.RawMessage }
	}
	_ = json.Unmarshal(create, &want)
	names := map[string]bool{want.HostConfig.NetworkMode: true}
	for name := range want.NetworkingConfig.EndpointsConfig {
		names[name] = true
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool {
		return slices.Contains([]string{"", "default", "bridge", "host", "none", "nat"}, name) || strings.HasPrefix(name, "container:")
	})
	return slices.Sorted(maps.Keys(names))
}
