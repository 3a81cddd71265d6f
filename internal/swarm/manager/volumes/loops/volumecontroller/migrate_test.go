package volumecontroller_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	ownConstraint = "node.hostname!=n3"
	pinOnN2       = "node.hostname==n2"
)

// pinned makes a spec as skep deploy 0.3.0 does for a project on n2. Pairs of further labels may follow.
func pinned(labels ...string) option {
	return func(spec *swarmv1.ServiceSpec) {
		constrained(ownConstraint, pinOnN2)(spec)
		spec.Task.GetContainer().Image = "db"
		spec.Annotations.Labels = map[string]string{
			swarmv1.LabelStack: "shop", skeplabel.VolumePolicy: "wait", "skep-deploy.pinned": "true",
			"skep-deploy.paths": `{"Places":{"db":{"Source":"/srv/db","Node":"n2"},"conf":{"Source":"/srv/conf","Node":"n2"}}}`,
		}
		for pair := range slices.Chunk(labels, 2) {
			spec.Annotations.Labels[pair[0]] = pair[1]
		}
	}
}

// upgrade gives a node that is too old the current version.
func (s *swarm) upgrade(id string) {
	s.describeAs(id, func(d *swarmv1.NodeDescription) { d.Engine.Labels = nil })
	s.pass(time.Second)
}

// deployPinned stores a service that runs on n2 as 0.3.0 has left it, with that version on n2.
func (s *swarm) deployPinned(mounts option) {
	s.deploy("db", mounts, pinned("skep-deploy.pinned", ""))
	s.wantRunning("db", "n2")
	s.describeAs("n2", storetest.MakeTooOld)
	s.do(func(tx *store.Tx) error {
		service := store.Copy(tx.Services.ByName("db"))
		service.Spec = proto.CloneOf(service.GetSpec())
		service.Spec.Annotations.Labels["skep-deploy.pinned"] = "true"
		return tx.Update(service)
	})
	s.pass(time.Second)
}

func (s *swarm) named(service string) *swarmv1.Service {
	return s.store.View().Services.ByName(service)
}

func (s *swarm) wantConstraints(spec *swarmv1.ServiceSpec, want ...string) {
	s.Helper()
	if got := spec.GetTask().GetPlacement().GetConstraints(); !slices.Equal(got, want) {
		s.Errorf("got the constraints %q, want %q", got, want)
	}
}

func (s *swarm) request(service string, spec *swarmv1.ServiceSpec, rollback swarmv1.UpdateServiceRequest_Rollback) *swarmv1.Service {
	s.Helper()
	old := s.named(service)
	answer, err := control.New(control.Config{Store: s.store}).UpdateService(s.Context(), &swarmv1.UpdateServiceRequest{
		ServiceId: old.GetId(), ServiceVersion: old.GetMeta().GetVersion(), Spec: spec, Rollback: rollback,
	})
	if err != nil {
		s.Fatal(err)
	}
	return answer.GetService()
}

func TestPin_becomesRecordsAfterTheUpgradeAndRestartsNothing(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		for _, path := range []string{"/srv/db", "/srv/db/logs", "/srv/conf", "/etc/ssl"} {
			s.fill("n2", path, "files")
		}
		s.fill("n1", "/srv/conf", "other files")
		s.deployPinned(mounting("/srv/db", "/srv/db/logs:ro", "/srv/conf:ro", "/etc/ssl:ro"))
		old := s.named("db")
		task := s.wanted("db")[0]
		s.wantConstraints(old.GetSpec(), ownConstraint, pinOnN2)
		s.do(func(tx *store.Tx) error {
			service := store.Copy(old)
			service.PreviousSpec = old.GetSpec()
			payload, err := (&history.Record{Services: []history.StoredService{{Spec: history.Spec{ServiceSpec: old.GetSpec()}}}}).Payload()
			if err != nil {
				return err
			}
			if err := tx.Update(service); err != nil {
				return err
			}
			deploy := &swarmv1.Resource{Id: "deploy", Kind: history.Kind, Annotations: history.Annotations("shop", 1), Payload: payload}
			return tx.Create(deploy)
		})

		s.upgrade("n2")
		deploy, err := history.Decode(s.store.View().Resources.Get("deploy"))
		if err != nil {
			s.Fatal(err)
		}
		now := s.named("db")
		for _, spec := range []*swarmv1.ServiceSpec{now.Spec, now.PreviousSpec, deploy.Services[0].Spec.ServiceSpec} {
			s.wantConstraints(spec, ownConstraint)
			if got := skeplabel.DataPaths.In(spec.Annotations.Labels); !slices.Equal(got, []string{"/srv/conf", "/srv/db", "/srv/db/logs"}) {
				s.Errorf("got the data paths %q", got)
			}
		}
		s.wantRunning("db", "n2")
		if s.wanted("db")[0].GetId() != task.GetId() || now.UpdateStatus != nil || !proto.Equal(now.SpecVersion, old.SpecVersion) {
			s.Errorf("the service was updated: %v", s.named("db"))
		}
		if r := s.record("/srv/conf"); r == nil || r.Node.ID != "n2" || !r.Created {
			s.Errorf("got the record %+v", r)
		}
	})
}

func TestPin_onALostNodeYieldsToTheRecord(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n2", directory, "rows")
		s.deployPinned(mounting(directory))
		s.setUp("n2", false)
		s.wantWaiting("db")
		s.fill("n1", directory, "rows")
		s.use(directory, "n1")
		s.wantRunning("db", "n1")
	})
}

func TestPin_staysWhereRecordsCannotReplaceIt(t *testing.T) {
	for name, prepare := range map[string]func(*swarm) option{
		"the policy leave":       func(*swarm) option { return pinned(skeplabel.VolumePolicy, "leave") },
		"a constraint of a user": func(*swarm) option { return pinned("skep-deploy.pinned", "") },
		"a project elsewhere": func(*swarm) option {
			return pinned("skep-deploy.paths", `{"Places":{"db":{"Source":"/srv/db","Node":"n1"}}}`)
		},
		"a node that is too old": func(s *swarm) option {
			s.describeAs("n2", storetest.MakeTooOld)
			return pinned()
		},
		"the path of another stack": func(s *swarm) option {
			s.fill("n1", directory, "posts")
			s.do(func(tx *store.Tx) error {
				return records.Put(tx, &localvolume.Record{Name: directory, State: localvolume.Placed, Node: localvolume.Node{ID: "n1"}, Stack: "blog"})
			})
			return func(spec *swarmv1.ServiceSpec) { spec.Task.GetContainer().Mounts[0].Readonly = true }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.deploy("db", mounting(directory), pinned(), prepare(s))
				s.pass(time.Second)
				s.wantConstraints(s.named("db").GetSpec(), ownConstraint, pinOnN2)
			})
		})
	}
}

func TestRollback_ofAServiceLeavesItsDataWhereAndAsItIs(t *testing.T) {
	for _, isAutomatic := range []bool{false, true} {
		inSwarm(t, func(s *swarm) {
			s.fill("n2", "data", "rows")
			s.deploy("db", mounting("data"), labeled(skeplabel.Standby, "1m"))
			s.wantRunning("db", "n2")
			s.do(func(tx *store.Tx) error {
				service := store.Copy(tx.Services.ByName("db"))
				service.PreviousSpec = proto.CloneOf(service.Spec)
				service.Spec = proto.CloneOf(service.Spec)
				service.PreviousSpecVersion = service.SpecVersion
				service.SpecVersion = &swarmv1.Version{Index: 1000}
				service.PreviousSpec.Annotations.Labels = nil
				constrained(ownConstraint, "node.hostname==n1")(service.PreviousSpec)
				service.Spec.Task.ForceUpdate++
				service.Spec.Update = &swarmv1.UpdateConfig{FailureAction: swarmv1.UpdateConfig_ROLLBACK}
				return tx.Update(service)
			})
			s.pass(0)
			if isAutomatic {
				s.failTask()
			} else {
				s.request("db", nil, swarmv1.UpdateServiceRequest_PREVIOUS)
			}
			s.wantRunning("db", "n2")
			s.wantConstraints(s.named("db").GetSpec(), ownConstraint)
			if skeplabel.StandbyOf(s.named("db").GetSpec().GetAnnotations()) != time.Minute {
				s.Errorf("the standby has ended (automatic: %t)", isAutomatic)
			}
		})
	}
}
