//go:build linux

package chaos_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// operation is something that an operator starts before the faults of a round, so that they interrupt it. The
// returned function, if any, takes it back after them.
type operation func(s *swarm, t *testing.T, random *rand.Rand) (undo func())

func operations() []operation {
	return []operation{
		(*swarm).updateService, (*swarm).drain, (*swarm).promote, (*swarm).rotateCA, (*swarm).upgradeEngine,
	}
}

func (s *swarm) updateService(t *testing.T, random *rand.Rand) (undo func()) {
	service := oneOf(random, "shop_web", "shop_web", "shop_db", "shop_agent")
	t.Logf("operation: update %s", service)
	release := fmt.Sprint("RELEASE=", random.Uint32())
	s.docker(t, "service", "update", "--detach", "--no-resolve-image", "--env-add", release, service)
	return nil
}

func (s *swarm) drain(t *testing.T, random *rand.Rand) (undo func()) {
	m := oneOf(random, s.machines...)
	t.Logf("operation: drain %s", m.Name)
	s.docker(t, "node", "update", "--availability", "drain", m.Name)
	return func() { s.docker(t, "node", "update", "--availability", "active", m.Name) }
}

// promote adds a fourth manager, and later demotes any of the four.
func (s *swarm) promote(t *testing.T, random *rand.Rand) (undo func()) {
	m := oneOf(random, s.withRole(false)...)
	t.Logf("operation: promote %s", m.Name)
	s.docker(t, "node", "promote", m.Name)
	return func() {
		m.manager = true
		s.awaitNodes(t)
		demoted := oneOf(random, s.withRole(true)...)
		t.Logf("operation: demote %s", demoted.Name)
		demoted.manager = false
		s.docker(t, "node", "demote", demoted.Name)
	}
}

func (s *swarm) rotateCA(t *testing.T, _ *rand.Rand) (undo func()) {
	t.Log("operation: rotate the CA")
	s.docker(t, "swarm", "ca", "--rotate", "--detach")
	return nil
}

// upgradeEngine restarts an engine as its package does.
func (s *swarm) upgradeEngine(t *testing.T, random *rand.Rand) (undo func()) {
	m := oneOf(random, s.machines...)
	t.Logf("operation: upgrade the engine of %s", m.Name)
	must(t, s.Lab.Upgrade(t.Context(), m.Name))
	return nil
}

// upgrade replaces the released skep on one machine after the other, during an update of a service.
func (s *swarm) upgrade(t *testing.T, random *rand.Rand) {
	s.updateService(t, random)
	for _, m := range shuffled(random, s.machines) {
		t.Logf("operation: upgrade skep on %s", m.Name)
		m.Daemon.Exe = s.Exe
		s.restartDaemon(t, m)
		s.awaitNodes(t)
		time.Sleep(oneOf(random, 0, time.Second))
	}
}

func (s *swarm) enableAutolock(t *testing.T) {
	t.Log("operation: enable autolock")
	s.docker(t, "swarm", "update", "--autolock=true")
	s.unlockKey = s.docker(t, "swarm", "unlock-key", "-q")
}
