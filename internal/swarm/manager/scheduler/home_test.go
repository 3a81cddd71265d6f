package scheduler_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// member returns a service of the stack "shop". The words after its name are reservations (2G), replicas (x3),
// constraints, labels, "port", or sources of mounts, which may end in ":ro".
func member(text string) *swarmv1.Service {
	fields := strings.Fields(text)
	container := &swarmv1.ContainerSpec{}
	mode := &swarmv1.ReplicatedService{Replicas: 1}
	labels := map[string]string{swarmv1.LabelStack: "shop", skeplabel.Compose: "true"}
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: fields[0], Labels: labels},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: mode},
	}
	for _, word := range fields[1:] {
		switch key, value, isLabel := strings.Cut(word, "="); {
		case strings.HasPrefix(word, "node."):
			spec.Task.Placement = constrained(word).GetPlacement()
		case isLabel:
			labels[key] = value
		case word == "port":
			spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{PublishedPort: 80, PublishMode: swarmv1.PortConfig_HOST}}}
		case word[1] == 'G':
			spec.Task.Resources = reserving(int64(word[0] - '0')).GetResources()
		case word[0] == 'x':
			mode.Replicas = uint64(word[1] - '0')
		default:
			m := &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Target: "/" + word}
			m.Source, m.Readonly = strings.CutSuffix(word, ":ro")
			if localvolume.IsDirectory(m.Source) {
				m.Type = swarmv1.Mount_BIND
				skeplabel.DataPaths.Add(labels, m.Source)
			}
			container.Mounts = append(container.Mounts, m)
		}
	}
	return &swarmv1.Service{Id: fields[0], SpecVersion: &swarmv1.Version{Index: 1}, Spec: spec}
}

// members returns the services in a text with commas between them.
func members(text string) (all []*swarmv1.Service) {
	for one := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		all = append(all, member(one))
	}
	return all
}

func (s *swarm) record(r *localvolume.Record) {
	s.do(func(tx *store.Tx) error { return records.Put(tx, r) })
}

// hold creates services without tasks.
func (s *swarm) hold(services ...*swarmv1.Service) {
	for _, service := range services {
		s.create(store.Copy(service))
	}
}

// release creates the tasks of services together, and waits for the scheduler.
func (s *swarm) release(services ...*swarmv1.Service) *store.View {
	var all []store.Object
	for _, service := range services {
		for slot := range service.GetSpec().GetReplicated().GetReplicas() {
			t := tasks.New(nil, service, slot+1, "", time.Now())
			t.Id = fmt.Sprint(service.GetId(), ".", slot+1)
			all = append(all, t)
			for _, m := range localvolume.MountsOf(service, t) {
				if records.Get(s.View(), m.Name) == nil {
					s.record(&localvolume.Record{Name: m.Name, State: localvolume.New})
				}
			}
		}
	}
	s.create(all...)
	return s.settled()
}

func (s *swarm) deploy(text string) *store.View {
	s.hold(members(text)...)
	return s.release(members(text)...)
}

func threeNodes(t *testing.T) *swarm {
	return newSwarm(t, ready("a"), ready("b"), ready("c", memory(12)))
}

func pairs(m map[string]string) string { return strings.Trim(fmt.Sprint(m)[len("map"):], "[]") }

const ofBlog = " " + swarmv1.LabelStack + "=blog"

func TestHomes_comeTrueInAnyOrderOfStarts(t *testing.T) {
	for _, c := range []struct{ name, before, stack, want string }{
		{"one home", "", "db v1, cache v2, web, php /site", "/site:a v1:a v2:a"},
		{"stacks spread", "blog v0" + ofBlog, "db v1, php v2", "v1:b v2:b"},
		{"the existing home", "old v0 node.id==c", "db v1", "v1:c"},
		{"room for all", "", "db v1 5G, php v2 5G", "v1:c v2:c"},
		{"room for all readers", "", "db v1, php v2, web v2:ro x3 3G", "v1:c v2:c"},
		{"the constraint of a reader", "", "db v1, php v2, web v2:ro node.id==b", "v1:b v2:b"},
		{"a host port", "proxy port node.id==a" + ofBlog, "db v1, web v2 port", "v1:b v2:b"},
		{"services without data leave room", "", "api 4G x2, db v1 3G, php v2 3G", "v1:a v2:a"},
		{"but take it if they must", "", "api 2G node.id==a, db v1 3G", "v1:a"},
		{"no node suits all", "", "db v1 7G, php v2 7G node.id==a, job v1 v3", "v1:b v2:a v3:b"},
		{"nested paths", "old v0", "db /p/db, backup /p:ro node.id==b", "/p:b /p/db:b"},
	} {
		for _, order := range []string{"together", "forward", "backward"} {
			t.Run(c.name+"/"+order, func(t *testing.T) {
				s := threeNodes(t)
				stack := members(c.stack)
				homes, problems := preview(s.deploy(c.before)).Homes(stack, nil, nil)
				if pairs(homes) != c.want || len(problems) > 0 {
					t.Errorf("the plan has %v and %v, want %s", homes, problems, c.want)
				}
				s.hold(stack...)
				if order == "backward" {
					slices.Reverse(stack)
				}
				size := 1
				if order == "together" {
					size = len(stack)
				}
				for part := range slices.Chunk(stack, size) {
					s.release(part...)
				}
				for name := range maps.Keys(homes) {
					homes[name] = records.Get(s.View(), name).Node.ID
				}
				if pairs(homes) != c.want {
					t.Errorf("the homes are %v, want %s", homes, c.want)
				}
				for task := range s.View().Tasks.All() {
					if task.GetNodeId() == "" {
						t.Errorf("%s waits: %s", task.GetId(), task.GetStatus().GetErr())
					}
				}
			})
		}
	}
}

func TestHomes_heedsWhatTheDeployKnows(t *testing.T) {
	s := threeNodes(t)
	want := func(stack string, fixed map[string]string, allows func(string, *swarmv1.Node) bool, want string) {
		t.Helper()
		homes, problems := preview(s.View()).Homes(members(stack), fixed, allows)
		if got := pairs(homes) + pairs(problems); got != want {
			t.Errorf("%s: got %q, want %q", stack, got, want)
		}
	}
	want("db v1, web /p:ro", map[string]string{"/p": "c"}, nil, "v1:c")
	want("db v1, web v2", nil, func(name string, n *swarmv1.Node) bool { return name == "v1" || n.GetId() == "b" }, "v1:b v2:b")
	want("db v1", nil, func(string, *swarmv1.Node) bool { return false },
		"v1:no node can take v1 together with the other data of its services")
	want("db v1 9G node.id==a", nil, nil,
		"v1:no node can run all services that need v1; the best one, a, cannot run db (insufficient resources)")
	want("db v1 skep.data=spread, web v2 skep.data=spread", nil, nil, "v1:a v2:b")

	s.deploy("db 9G")
	want("db v1 9G", nil, nil, "v1:c")
	s.node("a", func(n *swarmv1.Node) {
		n.Description = swarmv1.Shallow(n.GetDescription())
		n.Description.Engine = &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{extension.DiskNearlyFull.Plugin()}}
	})
	want("web v1", nil, nil, "v1:b")
	s.record(&localvolume.Record{Name: "/p", State: localvolume.Placed, Node: localvolume.Node{ID: "c"}, Stack: "shop", Reserved: true})
	want("web v1", nil, nil, "v1:c")
}

func TestRun_spreadsWhatHasNoPlaceAtTheHomeOfAStack(t *testing.T) {
	for _, stack := range []string{
		"db v1, web, api",
		"db v1 skep.data=spread, web v2 skep.data=spread, api v3 skep.data=spread",
		"db v{{.Task.Slot}} x3",
	} {
		if got := on(threeNodes(t).deploy(stack).Tasks.All()); got != "a:1 b:1 c:1" {
			t.Errorf("%s: the tasks are on %s", stack, got)
		}
	}
}

func TestRun_aTaskHasNoTokenForAPathThatNoServiceWrites(t *testing.T) {
	s := threeNodes(t)
	for _, name := range []string{"/dist", "/uploads"} {
		s.record(&localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: "b"}, Token: "t"})
	}
	v := s.deploy("web /dist:ro /uploads:ro, php /uploads")
	if got := pairs(maps.Collect(extension.NotesOf(v.Tasks.Get("web.1")).Homes.All)); got != "/dist: /uploads:t" {
		t.Errorf("the tokens are %s", got)
	}
	if r, _ := records.RecordFor(v, localvolume.Mount{Name: "/dist"}); r == nil {
		t.Error("other mounts of /dist do not follow its record")
	}
}
