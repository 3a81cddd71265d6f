package contents_test

import (
	"fmt"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// The positions of two services in savedWithMore.
const (
	savedWeb    = 2
	savedMailer = 4
)

func dependOn(m *catalog.Manifest, service int, names string) {
	m.Objects.Services[service].Spec.Annotations.Labels[skeplabel.DependsOnLabel] = names
}

func dependenciesOf(s *swarmv1.Service) string {
	return fmt.Sprint(skeplabel.DependenciesOf(s.GetSpec().GetAnnotations()))
}

func TestRestore_keepsAllDependenciesAndAwaitsNoMore(t *testing.T) {
	for _, as := range []string{"", "trial"} {
		m := savedWithMore(t)
		dependOn(m, savedWeb, "mailer")
		equal(t, dependenciesOf(shop(t).plan(m, as).Services[savedWeb]), "[{db true} {mailer false} {migrate false}]")
	}
}

func TestRestore_ofATestStartsPlainDependenciesDespiteCyclesAndGaps(t *testing.T) {
	m := savedWithMore(t)
	dependOn(m, savedWeb, "mailer")
	dependOn(m, savedMailer, "gone,web")
	equal(t, replicasOf(shop(t).plan(m, testStack)), "db=1 web=1 cache=1 mailer=1")
}

func TestRestore_ofAnEarlierVersionsSnapshotKeepsTheOrderOfTheLastDeploy(t *testing.T) {
	s := shop(t)
	record := &history.Record{Deploy: history.Deploy{Number: 1, Outcome: history.OK}}
	record.Services = []history.StoredService{{Spec: history.Spec{ServiceSpec: s.View().Services.ByName("shop_web").GetSpec()}, After: []string{"shop_mailer"}}}
	payload, err := record.Payload()
	if err != nil {
		t.Fatal(err)
	}
	s.change(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Resource{Id: "r", Kind: history.Kind, Annotations: history.Annotations("shop", 1), Payload: payload})
	})
	equal(t, dependenciesOf(s.plan(savedWithMore(t), "").Services[savedWeb]), "[{db true} {mailer false} {migrate false}]")
	equal(t, replicasOf(s.plan(savedWithMore(t), testStack)), "db=1 web=1 cache=1 mailer=1")

	equal(t, dependenciesOf(s.mustCollect().Objects.GetServices()[savedWeb]), "[{db true} {migrate true} {mailer false}]")
}
