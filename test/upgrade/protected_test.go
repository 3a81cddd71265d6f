//go:build linux

package upgrade_test

import (
	"fmt"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// protectedStack has a volume and a directory, with a standby and a lease.
const protectedStack = `
x-skep: {standby: 5s, failover: auto}
services:
  db:
    image: "tiny:1"
    command: [tiny, sleep]
    volumes: ["data:/data", "/srv/protected:/files"]
    deploy: {restart_policy: {delay: 100ms}}
volumes: {data: }
`

const protectedReplica = "protected_db.1"

// deployProtected deploys protectedStack with the released client, and waits for its lease.
func (s *swarm) deployProtected(t *testing.T) {
	t.Helper()
	s.deployText(t, s.released, "protected", protectedStack)
	s.waitForLease(t)
}

// switchProtected writes to protectedStack, switches to its standby, and finds the writes there. The clients of both versions
// take turns. With each node at either version in some call, the data goes from each version to the other.
func (s *swarm) switchProtected(t *testing.T) {
	t.Helper()
	s.change++
	row := fmt.Sprint("row ", s.change)
	s.switches++
	client := []string{s.new, s.released}[s.switches%2]
	s.write(t, protectedReplica, "/data/row", row)
	s.write(t, protectedReplica, "/files/row", row)
	standby := s.waitForLease(t)

	s.command(t, client, "volume", "move", "--stack", "protected", standby)
	s.waitForRecord(t, "protected_data", standby)
	s.waitForFiles(t, s.Nodes[0], protectedReplica, row+"\n"+row, "/data/row", "/files/row")
	s.waitForLease(t)
}

// waitForLease waits until protectedStack would fail over by itself, and returns the node of its standby.
func (s *swarm) waitForLease(t *testing.T) (standby string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		var all []volumestatus.Volume
		if err := labtest.Get(s.Nodes[0].DaemonHost, volumestatus.Path+"?size=false", &all); err != nil {
			return err
		}
		for _, v := range all {
			if v.Name == "protected_data" && v.Standby != nil && v.Standby.FailsOver {
				standby = v.Standby.Node.Hostname
				return nil
			}
		}
		return fmt.Errorf("the volumes are %+v, want protected_data with an automatic failover", all)
	})
	return standby
}
