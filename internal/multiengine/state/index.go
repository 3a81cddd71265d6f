package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// Labels that skep sets on containers. The names are those of standalone Swarm, so that its
// containers and tools keep working.
const (
	LabelSwarmID     = "com.docker.swarm.id"
	LabelAffinities  = "com.docker.swarm.affinities"
	LabelConstraints = "com.docker.swarm.constraints"
	LabelWhitelists  = "com.docker.swarm.whitelists"
	LabelReschedule  = "com.docker.swarm.reschedule-policies"
)

// Container is a container together with its engine. It is immutable.
type Container struct {
	*engine.Container
	Engine *engine.Engine
	// SwarmID stays the same when the container is moved to another engine. It is "" for
	// containers that were not created through skep.
	SwarmID string
	// ShownPorts is the Ports field of the container's list entry; nil for none.
	ShownPorts []byte
	// Here is set if the manager acts as the container's engine; see Cluster.ActsAsOwn.
	Here bool

	// target is the engine's address. With the ID it identifies the container in the index, so that
	// an engine cannot replace a container of another one by listing its ID.
	target string
}

func (c *Cluster) newContainer(e *engine.Engine, ec *engine.Container) *Container {
	return &Container{
		Container: ec, Engine: e, SwarmID: SwarmIDOf(ec.Labels), target: e.Address().Target,
		ShownPorts: SetAddress(ec.RawPorts, "IP", c.ShownIP(e)), Here: c.ActsAsOwn(e),
	}
}

// FullName returns NODE/name, which is unique in the cluster. The name alone may not be.
func (c *Container) FullName() string { return FullName(c.Engine, c.Name()) }

// index finds containers by ID, name and task. It has no lock; its owner must synchronize
// access.
type index struct {
	byID      *btree.BTreeG[*Container]
	bySwarmID *btree.Map[string, *Container] // key: swarmKey
	byName    map[string][]*Container        // each name and alias, without the node
	byTask    map[string][]*Container        // each of taskNames
	byAge     *btree.BTreeG[*Container]      // newest first
}

func newIndex() index {
	return index{
		byID:      btree.NewBTreeGOptions(lowerID, btree.Options{NoLocks: true}),
		bySwarmID: btree.NewMap[string, *Container](0),
		byName:    map[string][]*Container{},
		byTask:    map[string][]*Container{},
		byAge:     btree.NewBTreeGOptions(Newer, btree.Options{NoLocks: true}),
	}
}

// Newer reports whether a comes before b in lists, which begin with the newest container.
func Newer(a, b *Container) bool { return NewestFirst(a, b) < 0 }

// NewestFirst compares containers in the order of lists.
func NewestFirst(a, b *Container) int { return cmp.Or(b.Created.Compare(a.Created), compareIDs(a, b)) }

func lowerID(a, b *Container) bool { return compareIDs(a, b) < 0 }

func compareIDs(a, b *Container) int {
	return cmp.Or(strings.Compare(a.ID, b.ID), strings.Compare(a.target, b.target))
}

// pivot returns a container to search index.byID with.
func pivot(id, target string) *Container {
	return &Container{Container: &engine.Container{ID: id}, target: target}
}

func swarmKey(c *Container) string { return c.SwarmID + "\x00" + c.ID + "\x00" + c.target }

func (x *index) put(c *Container) {
	x.remove(c)
	x.byID.Set(c)
	x.byAge.Set(c)
	if c.SwarmID != "" {
		x.bySwarmID.Set(swarmKey(c), c)
	}
	for _, n := range c.Names {
		x.byName[n] = append(x.byName[n], c)
	}
	for _, n := range taskNames(c.Labels) {
		x.byTask[n] = append(x.byTask[n], c)
	}
}

// withID returns the containers with exactly this ID, at most maxMatches of them.
func (x *index) withID(id string) []*Container {
	return slices.DeleteFunc(x.withIDPrefix(id, maxMatches), func(c *Container) bool { return c.ID != id })
}

// withIDPrefix returns at most limit containers whose ID starts with prefix.
func (x *index) withIDPrefix(prefix string, limit int) []*Container {
	var out []*Container
	x.byID.Ascend(pivot(prefix, ""), func(c *Container) bool {
		if !strings.HasPrefix(c.ID, prefix) {
			return false
		}
		out = append(out, c)
		return len(out) < limit
	})
	return out
}

// remove removes the container that has the same ID and engine as like.
func (x *index) remove(like *Container) {
	c, ok := x.byID.Delete(like)
	if !ok {
		return
	}
	x.byAge.Delete(c)
	if c.SwarmID != "" {
		x.bySwarmID.Delete(swarmKey(c))
	}
	for _, n := range c.Names {
		removeFromList(x.byName, n, c)
	}
	for _, n := range taskNames(c.Labels) {
		removeFromList(x.byTask, n, c)
	}
}

// removeFromList removes c from the containers listed under name. It replaces the list, because
// callers may still use the old one.
func removeFromList(names map[string][]*Container, name string, c *Container) {
	kept := make([]*Container, 0, len(names[name]))
	for _, other := range names[name] {
		if other != c {
			kept = append(kept, other)
		}
	}
	if len(kept) == 0 {
		delete(names, name)
	} else {
		names[name] = kept
	}
}

// withPrefix returns at most limit containers whose key in m starts with prefix.
func withPrefix(m *btree.Map[string, *Container], prefix string, limit int) []*Container {
	var out []*Container
	m.Ascend(prefix, func(key string, c *Container) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		out = append(out, c)
		return len(out) < limit
	})
	return out
}

// NodeInfo describes a container's engine in the output of inspect.
type NodeInfo struct {
	ID     string
	IP     string
	Addr   string
	Name   string
	Cpus   int
	Memory int64
	Labels map[string]string
}

// NodeInfoOf returns the description of an engine.
func NodeInfoOf(e *engine.Engine) NodeInfo {
	id := e.Identity()
	if id == nil {
		return NodeInfo{Addr: e.Address().String()}
	}
	return NodeInfo{ID: id.ID, IP: id.IP, Addr: e.Address().String(), Name: id.Name, Cpus: id.CPUs, Memory: id.Memory, Labels: id.Labels}
}

// PublicIP returns the address at which the engine's published ports are reachable.
func PublicIP(e *engine.Engine) string {
	if id := e.Identity(); id != nil {
		return id.IP
	}
	return ""
}

// SetAddress replaces unspecified addresses (0.0.0.0, ::) under key in a list of port objects
// by ip. It drops the duplicates that result from ports published for both IPv4 and IPv6.
func SetAddress(list json.RawMessage, key, ip string) json.RawMessage {
	ports, err := rawjson.Split(list)
	if err != nil || len(ports) == 0 {
		return list // null, or empty
	}
	seen := make(map[string]bool, len(ports))
	out := []byte{'['}
	for _, raw := range ports {
		o, err := rawjson.ParseObject(raw)
		if err != nil {
			return list
		}
		var addr string
		_, published := o.Get("PublicPort") // Engine 29 lists an empty address for the other ports
		if _, err := o.Decode(key, &addr); err == nil && (published || key == "HostIp") && unspecified(addr) && ip != "" {
			rawjson.Must(o.Set(key, ip))
		}
		if port := string(o.Bytes()); !seen[port] {
			seen[port] = true
			if len(out) > 1 {
				out = append(out, ',')
			}
			out = append(out, port...)
		}
	}
	if out = append(out, ']'); bytes.Equal(out, list) {
		return list // unchanged, so don't keep a second copy
	}
	return out
}

func unspecified(addr string) bool { return addr == "" || addr == "0.0.0.0" || addr == "::" }

// EngineNow returns the current time by the engine's clock.
func EngineNow(e *engine.Engine) time.Time {
	now := time.Now()
	if id := e.Identity(); id != nil {
		now = now.Add(id.Skew)
	}
	return now
}
