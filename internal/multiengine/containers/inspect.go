package containers

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

// appendEntry appends a container's list entry to dst. It is the engine's entry except for the
// names, the addresses of published ports, and the status.
func (cs *Containers) appendEntry(dst []byte, c *state.Container) []byte {
	status := hostDown
	if c.Engine.Answers() {
		status = cmp.Or(c.Status, statusText(&c.State, state.EngineNow(c.Engine)))
	}
	start := len(dst)
	dst = bytes.TrimSuffix(append(dst, c.Entry...), []byte("}"))
	for i := range c.Networks {
		on := &c.Networks[i]
		entry := networks.ReplaceID(dst[start:], on.NetworkID, networks.ShownID(cs.cluster, c.Engine, on.Name, on.NetworkID))
		dst = dst[:start+len(entry)]
	}
	dst = append(dst, `,"Names":[`...)
	dst = append(appendNames(dst, c, cs.cluster.Config.NodeNames), ']')
	if c.ShownPorts != nil {
		dst = append(append(dst, `,"Ports":`...), c.ShownPorts...)
	}
	dst = rawjson.AppendString(append(dst, `,"Status":`...), status)
	return append(dst, '}')
}

// appendNames appends a container's names to dst. Some clients use only the first name.
// Clients that read all names treat those with a second slash as aliases from links.
func appendNames(dst []byte, c *state.Container, nodeNames bool) []byte {
	node := c.Engine.Name()
	for i, name := range c.Names {
		if i > 0 {
			dst = append(dst, ',')
		}
		if nodeNames {
			dst = rawjson.AppendString(dst, "/", node, "/", name)
			continue
		}
		dst = rawjson.AppendString(dst, "/", name)
		if i == 0 && !c.Here {
			dst = rawjson.AppendString(append(dst, ','), "/", node, "/", name)
		}
	}
	return dst
}

// Inspect returns the engine's inspect output for a container, extended by the node.
func (cs *Containers) Inspect(ctx context.Context, ref string, query url.Values, v apiversion.Version) ([]byte, error) {
	found, err := cs.cluster.Reachable(ctx, ref)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout(query))
	defer cancel()
	var body []byte
	err = found.Engine.Call(ctx, engine.Request{
		Method: http.MethodGet, Path: "/containers/" + found.ID + "/json", Query: query, Version: v,
	}, nil, &body)
	if err != nil {
		return nil, err
	}
	images := cs.images.Names()
	if body, err = images.SetInInspect(body, found); err != nil {
		return nil, fmt.Errorf("engine %s: inspect: %w", found.Engine.Name(), err)
	}
	return cs.inspectView(found, body)
}

// inspectTimeout returns the timeout of an inspect request. Computing the container's size
// takes longer.
func inspectTimeout(query url.Values) (d time.Duration) {
	if query.Get("size") != "" {
		return sizeTimeout
	}
	return fanout.AnswerTimeout
}

func (cs *Containers) inspectView(found *state.Container, body []byte) ([]byte, error) {
	e := found.Engine
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, fmt.Errorf("engine %s: inspect: %w", e.Name(), err)
	}
	if cs.cluster.InSwarm() {
		rawjson.Must(o.Set("Id", found.ID)) // clients send their next requests for this ID
	}
	rawjson.Must(o.Set("Node", state.NodeInfoOf(e)))
	settings, err := o.Object("NetworkSettings")
	if err != nil {
		return nil, fmt.Errorf("engine %s: inspect: %w", e.Name(), err)
	}
	var ports map[string]json.RawMessage
	if found, err := settings.Decode("Ports", &ports); found && err == nil && len(ports) > 0 {
		ip := cs.cluster.ShownIP(e)
		for port, bindings := range ports {
			ports[port] = state.SetAddress(bindings, "HostIp", ip)
		}
		rawjson.Must(settings.Set("Ports", ports))
		rawjson.Must(o.Set("NetworkSettings", settings))
	}
	return networks.ShowIDs(cs.cluster, e, settings, o.Bytes()), nil
}
