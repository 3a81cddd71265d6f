package constraint_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
)

var node = &swarmv1.Node{
	Id:     "2ivku8v2gvtg4",
	Role:   swarmv1.NodeRole_MANAGER,
	Status: &swarmv1.NodeStatus{Addr: "10.1.2.3"},
	Spec:   &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{"disk": "SSD", "Rack": "a b"}}},
	Description: &swarmv1.NodeDescription{
		Hostname: "Web-1", Platform: &swarmv1.Platform{Architecture: "x86_64", Os: "linux"},
		Engine: &swarmv1.EngineDescription{Labels: map[string]string{"zone.name": "eu=1"}},
	},
}

func TestMatch(t *testing.T) {
	for expression, want := range map[string]bool{
		"node.id==2ivku8v2gvtg4":        true,
		"node.id==2ivku":                false,
		"node.id!=2ivku":                true,
		"node.hostname==web-1":          true,
		"Node.Hostname == WEB-1":        true,
		"node.hostname!=web-1":          false,
		"node.ip==10.1.2.3":             true,
		"node.ip==::ffff:10.1.2.3":      true,
		"node.ip!=10.1.2.3":             false,
		"node.ip==10.1.0.0/16":          true,
		"node.ip==10.2.0.0/16":          false,
		"node.ip!=fd00::/8":             true,
		"node.role==manager":            true,
		"node.role!=manager":            false,
		"node.role==worker":             false,
		"node.platform.os==linux":       true,
		"node.platform.arch==x86_64":    true,
		"node.platform.arch==amd64":     true,
		"node.platform.arch!=amd64":     false,
		"node.platform.arch==arm64":     false,
		"node.labels.disk==ssd":         true,
		"node.labels.disk!=ssd":         false,
		"node.labels.Disk==ssd":         false, // names of labels are as written
		"NODE.LABELS.Rack==A B":         true,
		"node.labels.none==ssd":         false,
		"node.labels.none!=ssd":         true,
		"engine.labels.zone.name==eu=1": true,
		"engine.labels.disk==ssd":       false,
	} {
		s, err := constraint.Parse([]string{expression})
		if err != nil {
			t.Errorf("%s: %v", expression, err)
		} else if s.Match(node) != want {
			t.Errorf("%s: Match = %v, want %v", expression, !want, want)
		} else if shared, own := s.Split(); shared.Match(node) && own.Match(node) != want {
			t.Errorf("%s: Match = %v with the constraints split, want %v", expression, !want, want)
		}
	}
}

func TestMatch_requiresAllConstraints(t *testing.T) {
	none, err := constraint.Parse(nil)
	if err != nil || !none.Empty() || !none.Match(node) {
		t.Errorf("without constraints: got %v, %v; want an empty set that matches every node", none, err)
	}
	both, err := constraint.Parse([]string{"node.labels.disk==ssd", "node.role==worker"})
	if err != nil || both.Match(node) {
		t.Errorf("two constraints matched a node that meets only one of them (%v)", err)
	}
	if !both.Match(&swarmv1.Node{Spec: node.Spec}) {
		t.Error("a node that meets both constraints doesn't match")
	}
}

func TestParse_describesErrors(t *testing.T) {
	for expression, want := range map[string]string{
		"":                      "KEY==VALUE",
		"node.role":             "KEY==VALUE",
		"node.role=manager":     "KEY==VALUE",
		"node.role=!manager":    "KEY==VALUE",
		"==manager":             "before the operator",
		"node.role==":           "a value",
		"node.role!= ":          "a value",
		"node.role===manager":   "== and !=",
		"node.role==boss":       "manager or worker",
		"node.lables.disk==ssd": "nothing called node.lables.disk",
		"node.labels.==ssd":     "nothing called node.labels.",
		"node.ip==10.1":         "IP address",
		"node.id==a\nb":         "printable",
	} {
		s, err := constraint.Parse([]string{"node.role==manager", expression})
		if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q): got error %v, want %q", expression, err, want)
		}
		if s.Match(node) || s.Empty() {
			t.Errorf("Parse(%q): the invalid constraints match a node", expression)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"node.id==a", "node.ip!=10.0.0.0/8", "engine.labels.a!==b", "node.role==", "=!=", "node.platform.arch==\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, expression string) {
		s, err := constraint.Parse([]string{expression})
		matches := s.Match(node)
		if err != nil {
			if matches {
				t.Errorf("the invalid constraint %q matches", expression)
			}
			return
		}
		// The opposite is as right, and true where this is not.
		at := strings.Index(expression, "=")
		opposite := expression[:at] + "!" + expression[at+1:]
		if expression[at-1] == '!' {
			opposite = expression[:at-1] + "=" + expression[at:]
		}
		o, err := constraint.Parse([]string{opposite})
		if err != nil || o.Match(node) == matches {
			t.Errorf("Match = %[2]v for %[1]q and for its opposite %[3]q (%[4]v)", expression, matches, opposite, err)
		}
	})
}
