package userapi_test

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/model/history"
)

const queue = "/skep/stacks/shop/queue"

// enqueue returns the route of a new ticket.
func (m *manager) enqueue() string {
	m.t.Helper()
	var ticket history.Ticket
	if err := json.Unmarshal([]byte(m.must(deployer(), "POST "+queue, "")), &ticket); err != nil {
		m.t.Fatal(err)
	}
	return queue + "/" + ticket.ID
}

func (m *manager) wantAhead(ticket string, want int) {
	m.t.Helper()
	var ahead []history.Ticket
	if err := json.Unmarshal([]byte(m.must(deployer(), "PUT "+ticket, "")), &ahead); err != nil || len(ahead) != want {
		m.t.Fatalf("got %+v, %v, want %d tickets ahead", ahead, err, want)
	}
}

func TestQueue_keepsTheOrderOfArrivalInEachStack(t *testing.T) {
	m := newManager(t)
	m.must(nil, "POST /skep/stacks/bank/queue", "")
	first := m.enqueue()
	second := m.enqueue()
	third := m.enqueue()
	m.wantAhead(first, 0)
	m.wantAhead(third, 2)
	m.wantAhead(second, 1)
	m.must(deployer(), "DELETE "+first, "")
	m.wantAhead(second, 0)

	colleague := deployer()
	colleague.Name = "bob"
	m.refused(colleague, "DELETE "+second, "", 403, "another user")
	m.refused(viewer(), "POST "+queue, "", 403, "needs the role deployer")
	m.refused(deployer(), "POST /skep/stacks/bank/queue", "", 403, "may not use the stack bank")
}

func TestQueue_dropsASilentClientButNotForAnOutageOfTheManagers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		m.engine.Close() // its listener would stop the virtual clock
		first := m.enqueue()
		second := m.enqueue()
		time.Sleep(2 * history.TicketLease)
		for range 4 {
			m.wantAhead(second, 1)
			time.Sleep(history.TicketLease / 3)
		}
		m.wantAhead(second, 0)
		m.refused(deployer(), "PUT "+first, "", 404, "lost its place")
	})
}
