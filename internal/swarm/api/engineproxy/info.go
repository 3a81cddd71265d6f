package engineproxy

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

// info returns the engine's response with skep's swarm in place of the engine's own. On a
// node of a swarm whose engine is unavailable, it returns the swarm's part only: clients
// need it to list nodes or to unlock a manager.
func (p *Proxy) info(w http.ResponseWriter, r *http.Request) error {
	ctx, stop := p.engine.whileResponsive(r.Context())
	defer stop()
	err := p.edit(w, r.WithContext(ctx), p.askOwn, func(body []byte) ([]byte, error) {
		info, err := rawjson.ParseObject(body)
		if err != nil {
			return nil, err
		}
		ours := p.swarm.Info(r.Context())
		// Clients show only top-level warnings, not those in the field Swarm.
		warnings := slices.Concat(p.engineSwarmWarning(info, ours.RemoteManagers), ours.Warnings, p.warnings())
		if err := appendTo(info, "Warnings", warnings...); err != nil {
			return nil, err
		}
		if err := appendTo(info, "Labels", skeplabel.Version+"="+version.Version); err != nil {
			return nil, err
		}
		if err := p.setTotals(r, info); err != nil {
			return nil, err
		}
		if err := info.Set("Swarm", ours); err != nil {
			return nil, err
		}
		return append(info.Bytes(), '\n'), nil
	})
	away, ok := errors.AsType[*unavailableError](err)
	if !ok {
		return err
	}
	ours := p.swarm.Info(r.Context())
	if node.State(ours.LocalNodeState) == node.Inactive {
		return err
	}
	warnings := slices.Concat([]string{"WARNING: " + away.Error()}, ours.Warnings, p.warnings())
	return dockerapi.WriteJSON(w, http.StatusOK, map[string]any{"OSType": "linux", "Swarm": ours, "Warnings": warnings})
}

// engineSwarmWarning returns a warning if the engine itself is in another swarm. After a takeover, it is
// a worker of the same one until its tasks have moved to skep.
func (p *Proxy) engineSwarmWarning(info *rawjson.Object, managers []api.Peer) []string {
	var theirs struct {
		LocalNodeState node.State
		RemoteManagers []api.Peer
	}
	if _, err := info.Decode("Swarm", &theirs); err != nil || theirs.LocalNodeState == "" || theirs.LocalNodeState == node.Inactive {
		return nil
	}
	if slices.ContainsFunc(theirs.RemoteManagers, func(m api.Peer) bool {
		return slices.ContainsFunc(managers, func(ours api.Peer) bool { return ours.NodeID == m.NodeID })
	}) {
		return nil
	}
	remedy := "Move that swarm to skep with skep takeover. If it is not needed, run docker swarm leave " +
		"at the engine's own address: two swarms on one machine conflict."
	if len(managers) == 0 {
		remedy = "If skep was meant to join, run " + finding.RejoinCommands + ". " +
			"Or move that swarm to skep with skep takeover."
	}
	return []string{fmt.Sprintf("WARNING: The engine at %s is in a swarm of its own, which skep hides. %s",
		p.engine.address.Present(), remedy)}
}

// appendTo adds values to a list of strings in an object.
func appendTo(o *rawjson.Object, key string, values ...string) error {
	if len(values) == 0 {
		return nil
	}
	var all []string
	if _, err := o.Decode(key, &all); err != nil {
		return err
	}
	return o.Set(key, append(all, values...))
}

// edit sends a request with ask, applies change to the body of a successful response, and
// writes the result. Other responses are forwarded unchanged.
func (p *Proxy) edit(w http.ResponseWriter, r *http.Request, ask func(*http.Request) (*http.Response, error), change func(body []byte) ([]byte, error)) error {
	resp, err := ask(p.engine.outgoing(r))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		rawstream.Relay(w, resp)
		return nil
	}
	body, err := engine.ReadBody(resp.Body)
	if err == nil {
		body, err = change(body)
	}
	if err != nil {
		return fmt.Errorf("cannot decode the engine's response: %w", err)
	}
	maps.Copy(w.Header(), rawstream.EndToEnd(resp.Header))
	return dockerapi.WriteRaw(w, http.StatusOK, body)
}
