package control_test

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func withAutoFailover(s *swarmv1.ServiceSpec) {
	s.Annotations.Labels = map[string]string{skeplabel.Standby: "1m", skeplabel.Failover: skeplabel.FailoverAuto}
}

func writingData(s *swarmv1.ServiceSpec) {
	s.Task.GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data"}}
}

func TestFailover_isRefusedWithAWriterThatCannotBeFenced(t *testing.T) {
	const refusal = "data cannot fail over by itself, because its writer proxy cannot be fenced: " +
		"it uses the host's network; publish its ports instead"
	onHost := func(s *swarmv1.ServiceSpec) { s.Task.Networks = []*swarmv1.NetworkAttachmentConfig{{Target: "hostid"}} }
	host := &swarmv1.NetworkSpec{Annotations: called("host"), DriverConfig: &swarmv1.Driver{Name: "host"}}
	s := newSwarm(t, &swarmv1.Network{Id: "hostid", Spec: host})
	_, err := s.tryService(t, webSpec("proxy", withAutoFailover, onHost, writingData))
	wantError(t, err, codes.FailedPrecondition, refusal)

	proxy := s.service(t, webSpec("proxy", onHost, writingData)).GetId()
	_, err = s.tryService(t, webSpec("db", withAutoFailover, writingData))
	wantError(t, err, codes.FailedPrecondition, refusal)

	must[*swarmv1.Service](t)(s.updateServiceSpec(t, proxy, webSpec("proxy", onHost)))
	s.service(t, webSpec("db", withAutoFailover, writingData))
	_, err = s.rollBack(t, proxy)
	wantError(t, err, codes.FailedPrecondition, refusal)

	s.add(t, &swarmv1.Service{Id: "earlier", Spec: webSpec("earlier", withAutoFailover, onHost, writingData)})
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, "earlier", webSpec("earlier", withAutoFailover, onHost, writingData, image("b"))))
}

func TestFailover_isRefusedWhileANodeIsTooOld(t *testing.T) {
	for _, c := range []struct{ home, standby string }{{"old", "other"}, {"other", "old"}} {
		s := newSwarm(t, tooOldWorker("old"))
		db := s.service(t, webSpec("db", withAutoFailover, writingData)).GetId()
		r := &localvolume.Record{Name: "data", State: localvolume.Placed, Node: localvolume.Node{ID: c.home}, Token: "t"}
		standby := &localvolume.Standby{
			ID: "s", Node: localvolume.Node{ID: c.standby}, Tokens: map[string]string{"data": "t"}, Time: time.Now(),
		}
		err := s.store.Update(t.Context(), func(tx *store.Tx) error { return errors.Join(records.Put(tx, r), records.PutStandby(tx, standby)) })
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.tryService(t, webSpec("web", withAutoFailover, writingData))
		wantError(t, err, codes.FailedPrecondition, compat.TooOld("old").Error())
		must[*swarmv1.Service](t)(s.updateServiceSpec(t, db, webSpec("db", withAutoFailover, writingData, image("b"))))
	}
}
