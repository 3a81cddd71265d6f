//go:build linux

package network_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// pathFault is a firewall rule on n3, and a part of the cause that n2 then reports about its path to n3.
type pathFault struct{ drops, cause string }

// swarmDoctor causes two faults at a time, one on each port, since each examination waits for lost packets.
func (w networkTest) swarmDoctor(t *testing.T) {
	there := w.nodes[2]
	w.network(t, "examined", "--opt", "encrypted")
	w.service(t, "patient", "--network", "examined", "--mode", "global", "--constraint", "node.role==worker")
	closed := func(port string) pathFault {
		return pathFault{"udp dport " + port, "do not reach n3 at " + there.addr + ", port " + port + "/udp"}
	}
	narrow := func(port string) pathFault {
		return pathFault{"udp dport " + port + " meta length gt 1280",
			"do not get from n2 to n3 on port " + port + "/udp"}
	}
	const vxlan, wireGuard = "7789", "7791"
	there.shell("nft 'add table inet faults; add chain inet faults in { type filter hook input priority -10; }'").ok(t)
	t.Cleanup(func() { there.shell("nft delete table inet faults") })
	for _, faults := range [][]pathFault{{closed(vxlan), narrow(wireGuard)}, {narrow(vxlan), closed(wireGuard)}, {}} {
		rules := "flush chain inet faults in"
		for _, f := range faults {
			rules += "; add rule inet faults in " + f.drops + " drop"
		}
		there.shell("nft '" + rules + "'").ok(t)
		eventually(t, func() error { return w.checkDiagnosis(t, faults) })
	}
}

// checkDiagnosis returns an error unless skep doctor reports exactly these faults from n2 to n3. Without faults,
// it must find nothing at all.
func (w networkTest) checkDiagnosis(t *testing.T, faults []pathFault) error {
	cmd := exec.CommandContext(t.Context(), labtest.Binary(t), "doctor", "--json", "-H", w.currentManager().DaemonHost)
	r := run("$ skep doctor --json", cmd)
	var report struct{ Findings []finding.Finding }
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || (r.code != 0) != (len(report.Findings) > 0) {
		t.Fatalf("%v: %s", err, r)
	}
	found := slices.DeleteFunc(report.Findings, func(f finding.Finding) bool {
		return f.Check == finding.Disk || len(faults) > 0 && (f.Check != finding.Path || f.Node != "n2") // disks are the host's
	})
	if !slices.EqualFunc(found, faults, func(f finding.Finding, fault pathFault) bool {
		return f.Peer == "n3" && strings.Contains(f.Cause, fault.cause)
	}) {
		return fmt.Errorf("want %q: %s", faults, r)
	}
	return nil
}
