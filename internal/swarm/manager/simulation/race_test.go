package simulation

import "testing"

// TestSwarm_hasNoDataRaces simulates a few swarms for the race detector. make test-simulation runs
// TestSwarm_keepsInvariantsAndConverges, which simulates many, without it.
func TestSwarm_hasNoDataRaces(t *testing.T) {
	for seed := uint64(1); seed <= 10; seed++ {
		for _, breach := range simulate(t, life{seed, seed%3 == 0, seed%2 == 0}).breaches {
			t.Errorf("seed %d: %s", seed, breach)
		}
	}
}
