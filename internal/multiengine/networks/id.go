package networks

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// builtinIDs maps the names of the networks that every engine creates by itself to the IDs that
// clients see. Each engine has its own IDs for them, but lists show each network once, and
// containers and events must refer to the ID in the list. The IDs depend only on the name, so
// they are the same on all managers, whatever nodes there are.
var builtinIDs = map[string]string{
	"bridge": builtinID("bridge"), "host": builtinID("host"), "none": builtinID("none"), "nat": builtinID("nat"),
	"docker_gwbridge": builtinID("docker_gwbridge"),
}

func builtinID(name string) string {
	sum := sha256.Sum256([]byte("skep network " + name))
	return hex.EncodeToString(sum[:])
}

// builtinByID returns the name of the built-in network that clients see under this ID, in full
// or its first twelve characters, or "" if there is none.
func builtinByID(ref string) string {
	for name, id := range builtinIDs {
		if id == ref || len(ref) == state.ShortIDLen && strings.HasPrefix(id, ref) {
			return name
		}
	}
	return ""
}

// ShownID returns the ID that clients see for the network that e knows under this name
// and ID: an ID from builtinIDs for a built-in network, the swarm network's ID for a node's
// part of a swarm network, and otherwise the ID unchanged.
func ShownID(c *state.Cluster, e *engine.Engine, name, id string) string {
	if c.Config.NodeNames || id == "" {
		return id
	}
	if shown := builtinIDs[name]; shown != "" {
		return shown
	}
	if c.InSwarm() {
		for _, n := range e.Networks() {
			if n.ID == id {
				return cmp.Or(n.Labels[labelSwarmNetwork], id)
			}
		}
	}
	return id
}

// ReplaceID replaces old by id in all NetworkID fields of a container's JSON. id must
// not be longer than old. It works in place, without allocations.
func ReplaceID(container []byte, old, id string) []byte {
	const key = `"NetworkID":"`
	if old == id || len(old) < len(id) {
		return container
	}
	for at := 0; ; {
		next := bytes.Index(container[at:], []byte(key))
		if next < 0 {
			return container
		}
		at += next + len(key)
		if end := at + len(old); end <= len(container) && string(container[at:end]) == old {
			at += copy(container[at:], id)
			container = append(container[:at], container[end:]...)
		}
	}
}

// ShowIDs replaces the network IDs in a container's inspect output by those that clients
// see. settings is the container's NetworkSettings.
func ShowIDs(c *state.Cluster, e *engine.Engine, settings *rawjson.Object, container []byte) []byte {
	var networks map[string]struct{ NetworkID string }
	_, _ = settings.Decode("Networks", &networks) // an invalid value is left unchanged
	for name, n := range networks {
		container = ReplaceID(container, n.NetworkID, ShownID(c, e, name, n.NetworkID))
	}
	return container
}
