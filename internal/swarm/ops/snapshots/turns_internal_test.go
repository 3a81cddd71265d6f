package snapshots

import "testing"

func TestTurns_letOnlyTheUpkeepHoldUpOtherStacks(t *testing.T) {
	var all turns
	try := func(wanted, wantObstacle turn) {
		t.Helper()
		if got := all.tryTake(wanted); got != wantObstacle {
			t.Fatalf("%s has the obstacle %q, want %q", wanted, got, wantObstacle)
		}
	}
	large := turnOf("archive")
	try(large, "")
	try(large, large)
	try(upkeepTurn, large)
	try(turnOf("shop"), "")
	all.release(turnOf("shop"))
	all.release(large)
	try(upkeepTurn, "")
	try(testTurn, upkeepTurn)
}
