package engineproxy

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/system"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/lib/version"
)

// Clients request the API version once and then keep using it. Managers advertise the
// newest version that all engines support, so that no engine gets a request with fields
// that it ignores. If this node's own engine does not support the client's version, it
// gets the nearest that it does.

// pingWait is how long a ping waits for the engines of a new manager. The Docker CLI
// waits 2 s and then uses its own newest version.
const pingWait = time.Second

// apiVersion returns the API version to advertise.
func (p *Proxy) apiVersion() apiversion.Version {
	if p.servesAllEngines() {
		return p.allEngines.APIVersion()
	}
	return p.engine.apiVersion()
}

// checkVersion returns an error if a manager is asked for an API version that skep does not know. On other nodes, the
// engine decides.
func (p *Proxy) checkVersion(r *http.Request) error {
	given, _, _ := apiversion.CutPath(r.URL.Path)
	want, err := apiversion.Parse(given)
	switch {
	case err != nil || !p.servesAllEngines():
		return nil
	case want.Less(apiversion.Min):
		return errdefs.ErrInvalidArgument.WithMessage("client version " + given + " is too old. " +
			"Minimum supported API version is " + apiversion.Min.String() + ", please upgrade your client")
	case apiversion.Max.Less(want):
		return errdefs.ErrInvalidArgument.WithMessage(
			"client version " + given + " is too new. Maximum supported API version is " + apiversion.Max.String())
	}
	return nil
}

// askOwn sends a request to this node's own engine.
func (p *Proxy) askOwn(out *http.Request) (*http.Response, error) {
	p.convertVersion(out)
	resp, err := p.engine.ask(out)
	if err == nil {
		p.setVersion(resp)
	}
	return resp, err
}

// convertVersion changes the API version in a request's path to the nearest that this
// node's own engine supports. On workers the path stays unchanged, since clients already
// use that engine's versions.
func (p *Proxy) convertVersion(out *http.Request) {
	if !p.servesAllEngines() {
		return
	}
	given, _, versioned := apiversion.CutPath(out.URL.Path)
	want, err := apiversion.Parse(given)
	if !versioned || err != nil {
		return
	}
	oldest, newest := p.engine.versions(out.Context())
	got := want.Clamp(oldest, newest)
	if got == want {
		return
	}
	for _, path := range []*string{&out.URL.Path, &out.URL.RawPath} {
		if rest, ok := strings.CutPrefix(*path, "/v"+given); ok {
			*path = "/v" + got.String() + rest
		}
	}
}

// setVersion replaces the API version in the header of an engine's response.
func (p *Proxy) setVersion(resp *http.Response) {
	if p.servesAllEngines() {
		resp.Header.Set("Api-Version", p.allEngines.APIVersion().String())
	}
}

// version handles GET /version, from which some clients read the API version. A manager responds
// without its engine if that is unavailable.
func (p *Proxy) version(w http.ResponseWriter, r *http.Request) error {
	if p.servesAllEngines() {
		p.awaitEngines(r)
	}
	ctx, stop := p.engine.whileResponsive(r.Context())
	defer stop()
	err := p.edit(w, r.WithContext(ctx), p.askOwn, func(body []byte) ([]byte, error) {
		answer, err := rawjson.ParseObject(body)
		if err != nil {
			return nil, err
		}
		if err := p.editVersion(answer); err != nil {
			return nil, err
		}
		return append(answer.Bytes(), '\n'), nil
	})
	away, ok := errors.AsType[*unavailableError](err)
	if !ok || !p.swarm.Manages() {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, system.VersionResponse{
		APIVersion: p.apiVersion().String(), MinAPIVersion: apiversion.Min.String(), Os: "linux", Arch: runtime.GOARCH,
		Components: []system.ComponentVersion{{
			Name: "skep", Version: version.Version, Details: map[string]string{"Error": away.Error()},
		}},
	})
}

// editVersion adds skep to the engine's components. On a manager, it also sets the API versions of all engines.
func (p *Proxy) editVersion(answer *rawjson.Object) error {
	var shown []json.RawMessage
	if _, err := answer.Decode("Components", &shown); err != nil {
		return err
	}
	if p.servesAllEngines() {
		newest := p.allEngines.APIVersion()
		replaceVersions(answer, newest)
		for i, raw := range shown {
			c, err := rawjson.ParseObject(raw)
			if err != nil {
				return err
			}
			// The Docker CLI prints the details of the component "Engine".
			if details, err := c.Object("Details"); err == nil && replaceVersions(details, newest) {
				c.SetRaw("Details", details.Bytes())
			}
			shown[i] = c.Bytes()
		}
	}
	skep, err := json.Marshal(system.ComponentVersion{
		Name: "skep", Version: version.Version, Details: map[string]string{"GitCommit": version.Commit()},
	})
	if err != nil {
		return err
	}
	return answer.Set("Components", append(shown, skep))
}

// replaceVersions sets the API versions in an object that has them, and reports whether it does.
func replaceVersions(o *rawjson.Object, newest apiversion.Version) bool {
	if _, ok := o.Get("ApiVersion"); !ok {
		return false
	}
	o.SetRaw("ApiVersion", json.RawMessage(strconv.Quote(newest.String())))
	o.SetRaw("MinAPIVersion", json.RawMessage(strconv.Quote(apiversion.Min.String())))
	return true
}

// awaitEngines waits up to pingWait for the API versions of a new manager's engines.
func (p *Proxy) awaitEngines(r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pingWait)
	defer cancel()
	p.allEngines.Ready(ctx)
}
