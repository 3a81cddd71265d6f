package state

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
)

// addToIndex adds a container to the index, unless it is hidden because another has replaced
// it, or its ID is invalid. The caller must hold c.mu.
func (c *Cluster) addToIndex(e *engine.Engine, ec *engine.Container) {
	if c.hidden[ec.ID] || c.CheckID(e, ec.ID) != nil {
		return
	}
	shown := c.newContainer(e, ec)
	if IsSuperseded(ec) {
		shown.SwarmID = "" // the swarm ID refers to the container that replaced it
	}
	if !c.InSwarm() { // there, only the managers' records say which container replaces another
		c.hideReplacedLocked(ec)
	}
	c.index.put(shown)
}

// hideReplacedLocked removes from the index the containers that ec was created to replace, so
// that their name always refers to a single container. The caller must hold c.mu.
func (c *Cluster) hideReplacedLocked(ec *engine.Container) {
	generation := Generation(ec.Labels)
	if generation == 0 || !IsRescheduled(ec.Labels) || IsSuperseded(ec) {
		return
	}
	for _, other := range withPrefix(c.index.bySwarmID, ec.Labels.Get(LabelSwarmID)+"\x00", maxMatches) {
		if Generation(other.Labels) < generation && !other.Engine.Answers() {
			if c.hidden == nil {
				c.hidden = map[string]bool{}
			}
			c.hidden[other.ID] = true
			c.index.remove(other)
		}
	}
}

// Hide hides the containers with these IDs, because others have replaced them, and adds
// those that are no longer hidden back to the index.
func (c *Cluster) Hide(ids map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.hidden
	c.hidden = ids
	for id := range ids {
		for _, found := range c.index.withID(id) {
			c.index.remove(found)
		}
	}
	for id := range before {
		if ids[id] {
			continue
		}
		for _, m := range c.members {
			if ec := m.Container(id); ec != nil {
				c.addToIndex(m.Engine, ec)
			}
		}
	}
}

// LabelGeneration counts how often a container has been moved. As a label on the container, it
// shows every manager, even one that has just started, which of two replicas is newer. Users
// cannot set it.
const LabelGeneration = "skep.generation"

// onNodeFailure is the policy of containers that are rescheduled.
const onNodeFailure = "on-node-failure"

// IsRescheduled reports whether a container is to be rescheduled when its engine fails.
func IsRescheduled(labels engine.Labels) bool {
	text, ok := labels[LabelReschedule]
	if !ok || SwarmIDOf(labels) == "" {
		return false
	}
	var policies []string
	return json.Unmarshal([]byte(text), &policies) == nil && slices.Equal(policies, []string{onNodeFailure})
}

// Generation returns how often a container with these labels has been moved.
func Generation(labels engine.Labels) int {
	n, err := strconv.Atoi(labels.Get(LabelGeneration))
	if err != nil || n < 0 {
		return 0
	}
	return n
}

const supersededSuffix = "-superseded-"

// SupersededName returns the new name of a container that was replaced by another.
func SupersededName(name, id string) string {
	return name + supersededSuffix + id[:min(ShortIDLen, len(id))]
}

// IsSuperseded reports whether a container was replaced by another. It is kept only for its
// data, and no longer counts as a replica.
func IsSuperseded(c *engine.Container) bool {
	return strings.HasSuffix(c.Name(), supersededSuffix+c.ID[:min(ShortIDLen, len(c.ID))])
}

// HasStarted reports whether a container has ever run.
func HasStarted(s *engine.ContainerState) bool {
	return s.Running || s.Restarting || !s.StartedAt.IsZero() || s.Status == "exited" || s.Status == "dead"
}
