package manager

import (
	"context"
	"testing"
)

func TestTerm_endsWhenAnotherManagerLeads(t *testing.T) {
	all := foundThree(t)
	var old *running
	var term context.Context
	until(t, "one has a term", func() bool {
		old = leader(all)
		if old == nil {
			return false
		}
		var leads bool
		term, leads = old.Term()
		return leads
	})
	until(t, "its term has ended", func() bool {
		if old.Leads() {
			_ = old.raft.Transfer(t.Context()) // tried again if it fails
		}
		return term.Err() != nil
	})
	if now, leads := old.Term(); leads && now == term {
		t.Error("Term returns a term that has ended")
	}
}
