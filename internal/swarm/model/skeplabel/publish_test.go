package skeplabel_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func publishing(s *swarmv1.ServiceSpec) {
	s.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{
		{PublishedPort: 8099, TargetPort: 80},
		{PublishedPort: 53, TargetPort: 53, Protocol: swarmv1.PortConfig_UDP},
		{PublishedPort: 53, TargetPort: 53},
		{PublishedPort: 9, TargetPort: 9, Protocol: swarmv1.PortConfig_SCTP},
	}}
}

func TestPublishOf_returnsTheAddressesOfEachPort(t *testing.T) {
	const text = "[::1]:8099, 10.0.0.5:53/udp\n127.0.0.1:8099/tcp 127.0.0.1:8099,10.0.0.5:9/sctp"
	spec := service(labels{skeplabel.Publish: text}, publishing)
	if err := skeplabel.CheckService(nil, spec); err != nil {
		t.Fatal(err)
	}
	all, err := skeplabel.PublishOf(spec.GetAnnotations())
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"[127.0.0.1 ::1]", "[10.0.0.5]", "[]", "[10.0.0.5]"} {
		port := spec.GetEndpoint().GetPorts()[i]
		if got := fmt.Sprint(all.Addresses(port)); got != want {
			t.Errorf("%v: got %s, want %s", port, got, want)
		}
	}
}

func TestCheckService_refusesBindingsThatCannotWork(t *testing.T) {
	for text, want := range map[string]string{
		"":                            "want at least one ADDRESS:PORT",
		"8099":                        "want ADDRESS:PORT[/PROTOCOL]",
		"localhost:8099":              "want ADDRESS:PORT[/PROTOCOL]",
		"::1:8099":                    "want ADDRESS:PORT[/PROTOCOL]",
		"127.0.0.1:0":                 "want ADDRESS:PORT[/PROTOCOL]",
		"127.0.0.1:8099/":             "want the protocol",
		"0.0.0.0:8099":                "leave the entry out",
		"[::ffff:127.0.0.1]:8099":     "write the address as 127.0.0.1",
		"[fe80::1]:8099":              "link-local",
		"224.0.0.1:53/udp":            "multicast",
		"127.0.0.1:80":                "127.0.0.1:80/tcp matches no published port",
		"127.0.0.1:8099/udp":          "127.0.0.1:8099/udp matches no published port",
		"127.0.0.1:9/sctp":            "use mode=host",
		"[fd00::1]:9/sctp":            "use mode=host",
		strings.Repeat("x,", 4096+10): "want at most 4096 entries",
	} {
		err := skeplabel.CheckService(nil, service(labels{skeplabel.Publish: text}, publishing))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.30q: got %v, want %q", text, err, want)
		}
	}
	bound := labels{skeplabel.Publish: "127.0.0.1:8099"}
	if skeplabel.CheckService(service(bound, publishing), service(bound)) == nil {
		t.Error("an update has removed a port, and kept its entry")
	}
}

func TestSamePublish_comparesEffects(t *testing.T) {
	with := func(text string) *swarmv1.Annotations {
		return &swarmv1.Annotations{Labels: labels{skeplabel.Publish: text}}
	}
	for _, row := range []struct {
		a, b *swarmv1.Annotations
		want bool
	}{
		{nil, nil, true},
		{with("[::1]:1,127.0.0.1:1"), with("127.0.0.1:1/tcp [::1]:1"), true},
		{with("127.0.0.1:1"), with("127.0.0.2:1"), false},
		{with("127.0.0.1:1"), nil, false},
		{with(""), nil, false},
		{with("invalid"), nil, false},
	} {
		if got := skeplabel.SamePublish(row.a, row.b); got != row.want {
			t.Errorf("%v and %v: got %v", row.a, row.b, got)
		}
	}
}

func TestInheritPublish_opensNoPortThatEitherVersionBinds(t *testing.T) {
	task := &swarmv1.Annotations{Labels: labels{skeplabel.Publish: "127.0.0.1:1,127.0.0.1:2"}}
	later := &swarmv1.Annotations{Labels: labels{skeplabel.Publish: "10.0.0.5:2,10.0.0.5:3"}}
	if skeplabel.InheritPublish(task, nil) != task {
		t.Error("a service without the label has changed the task")
	}
	const want = "10.0.0.5:2,10.0.0.5:3,127.0.0.1:1/tcp"
	if got := skeplabel.InheritPublish(task, later).GetLabels()[skeplabel.Publish]; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := task.GetLabels()[skeplabel.Publish]; got != "127.0.0.1:1,127.0.0.1:2" {
		t.Errorf("the shared annotations now have %q", got)
	}
}
