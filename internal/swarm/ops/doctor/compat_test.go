package doctor_test

import (
	"testing"

	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestExamine_reportsANodeThatIsTooOld(t *testing.T) {
	leaveBehind := func(s *swarm) {
		s.write(func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("id5"))
			storetest.MakeTooOld(n.GetDescription())
			return tx.Update(n)
		})
	}
	runScenarios(t, []scenario{
		{name: "a worker", cause: leaveBehind, faults: []string{"version n5: older than " + compat.Previous}},
	})
}
