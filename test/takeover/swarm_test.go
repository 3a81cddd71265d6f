//go:build linux

package takeover_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/programs"
)

const (
	image = "tiny:1"
	// waitTimeout detects hangs. It does not measure speed.
	waitTimeout = 2 * time.Minute
	machines    = 3
)

// swarm is a swarm of Docker Engines, with a skep daemon beside each.
type swarm struct {
	*harness.Swarm
	tiny string // the program of the image
}

// newSwarm lets the engines of all machines manage a locked swarm.
func newSwarm(t *testing.T) *swarm {
	t.Helper()
	labtest.Skip(t)
	s := &swarm{tiny: programs.Tiny(t)}
	s.Swarm = harness.Machines(t, lab.Config{Images: []string{programs.TinyImage(t, image)}}, machines)
	must(t, s.StartDaemons(t.Context()))
	engines := s.OfEngines()
	s.found(t, engines.Manager.Machine)
	for _, n := range engines.Nodes[1:] {
		must(t, engines.Join(n, "manager"))
	}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// found creates a locked swarm whose managers drop the start of their log. New members then need a
// snapshot, as in any swarm of some age.
func (s *swarm) found(t *testing.T, m lab.Machine) {
	t.Helper()
	err := post(m.Host(), "/swarm/init", fmt.Sprintf(`{"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": %q, "Spec": {
		"Name": "default", "EncryptionConfig": {"AutoLockManagers": true}, "Dispatcher": {"HeartbeatPeriod": 30000000000},
		"Raft": {"SnapshotInterval": 10, "LogEntriesForSlowFollowers": 1}}}`, m.Addr))
	for i := 0; i < 40 && err == nil; i++ {
		err = createConfig(m.Host(), fmt.Sprint("old", i))
	}
	if err != nil {
		t.Fatal(err)
	}
}
