package history_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/history"
)

// specOf returns a spec with two replicas from words: constraints, labels, and sources of mounts.
func specOf(words string) *swarmv1.ServiceSpec {
	container := &swarmv1.ContainerSpec{}
	placement := &swarmv1.Placement{}
	labels := map[string]string{}
	for word := range strings.FieldsSeq(words) {
		switch name, value, isLabel := strings.Cut(word, "="); {
		case strings.HasPrefix(word, "node."):
			placement.Constraints = append(placement.Constraints, word)
		case isLabel:
			labels[name] = value
		case word[0] == '/':
			container.Mounts = append(container.Mounts, &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: word})
		default:
			container.Mounts = append(container.Mounts, &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: word})
		}
	}
	return &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "db", Labels: labels},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}, Placement: placement},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 2}},
	}
}

func TestRestore_changesNeitherThePlaceOfDataNorItsProtection(t *testing.T) {
	const (
		leave = " skep.volume-policy=leave"
		paths = " skep-deploy.data-paths="
	)
	project := func(dir string) string {
		return ` skep-deploy.paths={"Places":{"db":{"Source":"` + dir + `"}}}` + paths + `["` + dir + `"]`
	}
	written := func(dir string) string {
		return strings.Replace(project(dir), `"Source"`, `"Written":true,"Source"`, 1)
	}
	n2 := &swarmv1.Node{Id: "n2"}
	homes := map[string]*swarmv1.Node{"db": n2, "db2": n2, "/v1": n2, "/v2": n2}
	for name, c := range map[string]struct {
		recorded, present, other, want string
		notes                          int
	}{
		"a later standby":    {recorded: "db v=1" + leave, present: "db v=2 skep.standby=1m", want: "db v=1 skep.standby=1m"},
		"a later failover":   {recorded: "db", present: "db skep.failover=auto", want: "db skep.failover=auto"},
		"an ended failover":  {recorded: "db skep.failover=auto", present: "db v=2", want: "db"},
		"a stack's failover": {recorded: "db", other: "skep.failover=auto", want: "db skep.failover=auto"},
		"an ended standby":   {recorded: "db skep.standby=1m", present: "db skep.data=spread", want: "db skep.data=spread"},
		"a later opt-out":    {recorded: "db", present: "db skep.snapshot=false", want: "db skep.snapshot=false"},
		"an ended opt-out":   {recorded: "db skep.snapshot=false", present: "db", want: "db"},
		"a forgotten mount":  {recorded: "db skep.standby=1m", present: "v=2", want: "db skep.standby=1m"},
		"a bad constraint":   {recorded: "db node.id==n2", present: "db node.id==typo", want: "db node.id==n2"},
		"no data":            {recorded: "node.id==n1", present: "node.id==n2", want: "node.id==n1"},
		"moved data":         {recorded: "db node.id==n1 node.id!=n3", present: "db", want: "db node.id!=n3", notes: 1},
		"a second replica":   {recorded: "db{{.Task.Slot}} node.id==n1", present: "v=2", want: "db{{.Task.Slot}}", notes: 1},
		"a lasting conflict": {recorded: "db node.id==n1", present: "db node.id==n1", want: "db node.id==n1"},
		"data paths": {
			recorded: "/a /b" + paths + `["/a"]`, present: "/b /c" + paths + `["/b","/c"]`, want: "/a /b" + paths + `["/a","/b"]`,
		},
		"a moved project":      {recorded: "/a" + project("/a"), present: "/b" + project("/b"), want: "/b" + project("/b")},
		"a copied project":     {recorded: "/v1" + written("/v1"), present: "/v2" + written("/v2"), want: "/v2" + written("/v2")},
		"files of a release":   {recorded: "/v1" + project("/v1"), present: "/v2" + project("/v2"), want: "/v1" + project("/v1")},
		"an unconfirmed place": {recorded: "/a" + project("/a"), present: project("/etc"), want: "/a" + project("/a")},
		"a removed service": {
			recorded: "/a" + project("/a"), other: "/b skep.standby=1m" + project("/b"), want: "/b skep.standby=1m" + project("/b"),
		},
		"a removed cache": {recorded: "db" + leave, other: "skep.standby=1m", want: "db" + leave},
	} {
		p := history.Present{Stack: []*swarmv1.Service{{Spec: specOf(c.other)}}, Home: func(name string) *swarmv1.Node { return homes[name] }}
		if c.present != "" {
			p.Service = &swarmv1.Service{Spec: specOf(c.present)}
		}
		recorded := specOf(c.recorded)
		got := p.Restore(recorded)
		if notes := history.Notes(recorded, got); !proto.Equal(got, specOf(c.want)) || len(notes) != c.notes {
			t.Errorf("%s: got %v and the notes %q, want %s", name, got, notes, c.want)
		}
		if !proto.Equal(recorded, specOf(c.recorded)) {
			t.Errorf("%s: the recorded spec was changed", name)
		}
	}
}

func TestRestore_bringsBackNoOptOutOfAVolume(t *testing.T) {
	recorded := specOf("db")
	recorded.GetTask().GetContainer().Mounts[0].VolumeOptions = &swarmv1.Mount_VolumeOptions{Labels: map[string]string{"skep.snapshot": "false"}}
	for want, present := range map[string]*swarmv1.ServiceSpec{"": specOf("db"), "false": recorded} {
		restored := history.Present{Service: &swarmv1.Service{Spec: present}}.Restore(recorded)
		if got := restored.GetTask().GetContainer().GetMounts()[0].GetVolumeOptions().GetLabels()["skep.snapshot"]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
