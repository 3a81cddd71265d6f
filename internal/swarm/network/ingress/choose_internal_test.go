package ingress

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestComputeRouting_selectsTheTargetsOfNewConnections(t *testing.T) {
	at := Port{Network: "tcp", Number: 80}
	// Each word is a task: its name, in capitals if it is on another node, with - if it is draining,
	// and with ? if its ports are closed.
	for _, row := range []struct {
		way                    skeplabel.IngressMode
		tasks, outside, inside string
	}{
		{"", "a b C", "a b", "a b"},
		{"", "a- b C", "b", "b"},
		{"", "C D-", "C", ""},
		{"", "a- C", "C", "a"},
		{"", "a-", "a", "a"},
		{"", "a? b", "b", "b"},
		{"", "a? C", "C", "a"},
		{"", "a? b- C?", "a", "a"},
		{"", "C? D", "D", ""},
		{"", "", "", ""},
		{skeplabel.IngressLocal, "a C", "a", "a"},
		{skeplabel.IngressLocal, "C", "", ""},
		{skeplabel.IngressCluster, "a b- C", "a C", "a"},
		{skeplabel.IngressProxy, "a C", "a", "a"},
		{skeplabel.IngressProxy, "C", "C", ""},
	} {
		t.Run(fmt.Sprintf("%s %s", row.way, row.tasks), func(t *testing.T) {
			var members []*backend
			for _, word := range strings.Fields(row.tasks) {
				name := strings.TrimRight(word, "-?")
				members = append(members, &backend{draining: word == name+"-", closed: word == name+"?", Task: Task{
					ID: name, Service: "web", Mode: row.way, Remote: name == strings.ToUpper(name),
					Ports: map[Port]netip.AddrPort{at: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, name[0]}), 80)},
				}})
			}
			older := &backend{Task: Task{ID: "older", Service: "gone", Created: time.Unix(-1e9, 0)}}
			for _, m := range members {
				m.Created = time.Unix(0, 0)
			}
			removed := &backend{draining: true, Task: Task{ID: "removed", Service: "removed", Remote: true, Created: time.Unix(1e9, 0)}}
			got := computeRouting(at, "", append([]*backend{removed, older}, members...))
			if len(members) == 0 {
				got = computeRouting(at, "", nil)
			}
			names := func(all []target) string {
				var names []string
				for _, t := range all {
					names = append(names, t.backend.ID)
				}
				return strings.Join(names, " ")
			}
			if outside, inside := names(got.outside), names(got.inside); outside != row.outside || inside != row.inside {
				t.Errorf("got the targets %q for clients and %q for other nodes", outside, inside)
			}
			if (row.way == skeplabel.IngressProxy) != (got.proxied && got.targets.Outside == nil) {
				t.Errorf("targets for the kernel: %+v", got.targets)
			}
			for _, way := range [][]Target{got.targets.Outside, got.targets.Inside} {
				open := slices.ContainsFunc(way, func(t Target) bool { return !t.Leaving })
				if len(way) > 0 && !open && row.way != skeplabel.IngressLocal {
					t.Errorf("all targets are leaving, want at least one that accepts connections: %+v", way)
				}
			}
		})
	}
}
