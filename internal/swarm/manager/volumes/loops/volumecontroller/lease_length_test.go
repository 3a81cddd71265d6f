package volumecontroller_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func (s *swarm) lease() *localvolume.Lease { return records.LeaseOf(s.store.View(), "data") }

// setLabel changes a label of the database, and gives the leader some time to act on it.
func (s *swarm) setLabel(name, value string) {
	s.do(func(tx *store.Tx) error {
		db := proto.CloneOf(tx.Services.ByName("db"))
		db.Spec.Annotations.Labels[name] = value
		return tx.Update(db)
	})
	s.pass(2 * time.Second)
}

// shortLease starts a database on n1 with failover: 15s, whose home has not asked n2 to vouch for an hour.
func (s *swarm) shortLease() {
	s.leasedDatabase()
	s.setLabel(skeplabel.Failover, "15s")
	s.askWitness(time.Now().Add(-time.Hour))
}

func (s *swarm) askWitness(at time.Time) {
	id := s.lease().ID
	s.engines.change("n2", func(d *disk) { d.askedToVouch = map[string]time.Time{id: at} })
}

// wantExpiry checks that the lease runs until a second before some time, and has ended a second after it.
func (s *swarm) wantExpiry(at time.Time) {
	s.Helper()
	time.Sleep(time.Until(at) - time.Second)
	if l := s.lease(); l == nil || l.State != localvolume.Revoked {
		s.Fatalf("a second before its end, the lease is %+v", l)
	}
	time.Sleep(2 * time.Second)
	if home := s.record("data").Node.ID; home != "n2" {
		s.Fatalf("a second after its end, the home is %s, and the lease %+v", home, s.lease())
	}
}

// shortWait is the wait for a lease of 15 seconds, and autoWait that for one of 50.
const (
	shortWait = 16600 * time.Millisecond
	autoWait  = 53 * time.Second
)

func TestShortLease_expiresAfterItsLastRenewal(t *testing.T) {
	for name, renew := range map[string]func(*swarm){
		"by the leader":      func(s *swarm) { s.asked.Note("n1", time.Now()) },
		"by the witness":     func(s *swarm) { s.askWitness(time.Now()) },
		"by a former leader": func(s *swarm) { s.resign(); s.lead() },
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.shortLease()
				renew(s)
				renewed := time.Now()
				time.Sleep(6 * time.Second)
				s.setUp("n1", false)
				s.wantExpiry(renewed.Add(shortWait))
			})
		})
	}
}

func TestShortLease_waitsForTheFormerLengthUntilTheHomeHasConfirmed(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.askWitness(time.Now().Add(-time.Hour))
		s.engines.change("n1", func(d *disk) { d.silent = true })
		s.setLabel(skeplabel.Failover, "15s")
		s.setUp("n1", false)
		s.wantExpiry(time.Now().Add(autoWait))
	})
}

func TestShortLease_keepsItsLengthOnceItIsRevoked(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shortLease()
		s.asked.Note("n1", time.Now())
		end := time.Now().Add(shortWait)
		s.setUp("n1", false)
		s.pass(time.Second)
		s.setLabel(skeplabel.Failover, "10s")
		s.wantExpiry(end)
	})
}

func TestShortLease_isAsLongAsAutoDuringARestart(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shortLease()
		s.changeNode("n1", func(n *swarmv1.Node) {
			n.Description = proto.CloneOf(n.GetDescription())
			n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, extension.RestartPlugin())
		})
		s.pass(time.Second)
		s.setUp("n1", false)
		s.wantExpiry(time.Now().Add(autoWait))
	})
}

func TestShortLease_isInTheForecast(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shortLease()
		loss := s.forecast("db").Without("n1")
		if loss.Outage != 38*time.Second || loss.MaxLoss != localvolume.MaxLag(time.Minute)+15*time.Second {
			s.Errorf("the database %s", loss.Text())
		}
	})
}

func TestLease_endsIfItsHomeIsTooOld(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shortLease()
		s.describeAs("n1", storetest.MakeTooOld)
		s.pass(time.Second)
		if s.lease() != nil || !strings.Contains(s.obstacle(), compat.TooOld("n1").Error()) {
			s.Errorf("the lease is %+v, and the obstacle %q", s.lease(), s.obstacle())
		}
	})
}

func TestSwitch_tellsTheNodeThatItsDataExists(t *testing.T) {
	for name, leave := range map[string]func(*swarm){
		"a failover": func(s *swarm) { s.setUp("n1", false) },
		"a drain":    func(s *swarm) { s.setAvailability("n1", swarmv1.NodeSpec_DRAIN) },
	} {
		inSwarm(t, func(s *swarm) {
			s.shortLease()
			before := extension.NotesOf(s.wanted("db")[0]).HasMovedData
			leave(s)
			s.wantHome(time.Minute, "n2")
			if after := extension.NotesOf(s.wanted("db")[0]).HasMovedData; before || !after {
				s.Errorf("the note is %t before %s, and %t after it", before, name, after)
			}
		})
	}
}
