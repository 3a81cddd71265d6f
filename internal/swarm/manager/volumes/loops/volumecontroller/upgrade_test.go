package volumecontroller_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// The records are as release 0.2.0 stores them.
func TestUpgrade_opensRecordsInEveryState(t *testing.T) {
	const (
		n1, n2 = `{"id":"n1","hostname":"n1"}`, `{"id":"n2","hostname":"n2"}`
		placed = `"state":"placed","node":` + n1 + `,"created":true,"engine":"engine of n1","owner":"db"`
		onN2   = `,"copies":[{"node":` + n2 + `,"origin":`
		moving = placed + `,"move":{"id":"m","to":` + n2 + `,"phase":`
	)
	for name, c := range map[string]struct{ fields, data, runsOn, waits string }{
		"new":        {fields: `"state":"new"`, data: "n2", runsOn: "n2"},
		"claimed":    {fields: `"state":"placed","node":` + n1, data: "n1", runsOn: "n1"},
		"placed":     {fields: placed, data: "n1 n2", runsOn: "n1"},
		"unverified": {fields: placed + `,"unverified":true`, data: "n1 n2", waits: "has data on n2 and n1"},
		"moved":      {fields: placed + onN2 + `"moved","lastChange":5}]`, data: "n1 n2", runsOn: "n1"},
		"rival":      {fields: placed + onN2 + `"found","rival":true}]`, data: "n1 n2", waits: "has data on n2 and n1"},
		"separate":   {fields: placed + onN2 + `"separate","service":"db"}]`, data: "n1 n2", runsOn: "n2"},
		"checking":   {fields: moving + `"checking"}`, data: "n1", runsOn: "n2"},
		"stopping":   {fields: moving + `"stopping"}`, data: "n1", runsOn: "n2"},
		"copying":    {fields: moving + `"copying"}`, data: "n1", runsOn: "n2"},
		"installing": {fields: moving + `"installing"}` + onN2 + `"moved","requested":true}]`, data: "n1 n2", runsOn: "n2"},
		"missing":    {fields: `"state":"missing","created":true,"node":` + n1, data: "n2", waits: "vanished from n1"},
		"given up":   {fields: `"state":"given-up"` + onN2 + `"given-up"}]`, data: "n1 n2", runsOn: "n3"},
		"shared":     {fields: `"state":"shared","candidates":["n2"]`, data: "n2", runsOn: "n2"},
		"ambiguous": {
			fields: `"state":"ambiguous"` + onN2 + `"found"},{"node":` + n1 + `,"origin":"found"}]`,
			data:   "n1 n2", waits: "has data on n2 and n1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.resign()
				for node := range strings.FieldsSeq(c.data) {
					s.engines.change(node, func(d *disk) { d.volumes["data"], d.shared["data"] = "rows", name == "shared" })
				}
				s.storeRecord(`{"name":"data",` + c.fields + `}`)
				s.deploy("db", mounting("data"), replicas(0))
				s.lead()
				s.pass(time.Second)
				s.deploy("db", mounting("data"))
				if c.waits != "" {
					s.wantWaiting("db", c.waits)
					return
				}
				s.wantRunning("db", c.runsOn)
				if r := s.record("data"); (r.Token == "") != (name == "shared") {
					s.Errorf("the record is %+v", r)
				}
			})
		})
	}
}

func (s *swarm) storeRecord(text string) {
	s.do(func(tx *store.Tx) error { return records.Put(tx, &localvolume.Record{Name: "data"}) })
	s.do(func(tx *store.Tx) error {
		resource := store.Copy(tx.Resources.ByName(localvolume.ResourceName("data")))
		resource.Payload = &anypb.Any{TypeUrl: resource.GetPayload().GetTypeUrl(), Value: []byte(text)}
		return tx.Update(resource)
	})
}

func TestUpgrade_ofTheHomeGivesItsDataAToken(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.tokens = nil })
		s.database("n1")
		before := s.wanted("db")[0].GetId()
		s.engines.change("n1", func(d *disk) { d.tokens = map[string]string{} })
		s.setUp("n1", true)
		s.wantRunning("db", "n1")
		if r := s.record("data"); r.Token == "" || s.wanted("db")[0].GetId() != before {
			s.Errorf("the record is %+v, and the task %v", r, s.wanted("db")[0])
		}
	})
}

func TestUpgrade_leavesTheChoiceToTheUserIfOnlyEndedTasksShowTwoCopies(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.resign()
		for service, node := range map[string]string{"db": "n1", "import": "n2"} {
			s.fill(node, "data", "rows")
			s.deploy(service, mounting("data"), replicas(0))
			s.do(func(tx *store.Tx) error {
				ended := tasks.New(nil, tx.Services.Get(service), 1, node, time.Now())
				ended.DesiredState = swarmv1.TaskState_SHUTDOWN
				ended.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
				return tx.Create(ended)
			})
		}
		s.deploy("db", mounting("data"))
		s.deploy("import", mounting("data"))
		s.lead()
		s.wantWaiting("db", "n1", "n2", "skep volume use")
	})
}
