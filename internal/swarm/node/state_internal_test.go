package node

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func allStates() []state {
	return []state{inactive, locked, enrolling, registering, starting, active, failed}
}

func TestLegalMoves_reachEveryStateFromInactive(t *testing.T) {
	reached := []state{inactive}
	for i := 0; i < len(reached); i++ {
		for _, next := range reached[i].legalMoves() {
			if !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	slices.Sort(reached)
	if want := slices.Sorted(slices.Values(allStates())); !slices.Equal(reached, want) {
		t.Errorf("a node reaches %v, want %v", reached, want)
	}
}

func TestLegalMoves_leadToEachStateOnlyFromItsPredecessors(t *testing.T) {
	for to, want := range map[state][]state{
		inactive:    {locked, enrolling, registering, starting, active, failed}, // a node can always leave
		failed:      {inactive, locked, enrolling, registering, starting, active},
		locked:      {inactive}, // only at the start of skep
		enrolling:   {inactive, locked},
		registering: {inactive, locked, enrolling, starting, active, failed},
		starting:    {registering},
		active:      {starting}, // never without a session
	} {
		got := slices.DeleteFunc(allStates(), func(from state) bool { return !slices.Contains(from.legalMoves(), to) })
		if !slices.Equal(got, want) {
			t.Errorf("%s follows %v, want %v", to, got, want)
		}
	}
}

func TestMoveTo_logsAnIllegalMoveAndMakesIt(t *testing.T) {
	for to, wantError := range map[state]bool{inactive: false, enrolling: false, active: true} {
		var log bytes.Buffer
		n := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		changed := n.Changed()
		n.moveTo(to, nil)
		if n.state != to || !isClosed(changed) {
			t.Errorf("after the move to %s the state is %s, and waiters were woken: %t", to, n.state, isClosed(changed))
		}
		if strings.Contains(log.String(), "level=ERROR") != wantError {
			t.Errorf("the move from inactive to %s logged %q, want an error: %t", to, log.String(), wantError)
		}
	}
}

func TestSetRetryError_keepsTheErrorOfAFailedNode(t *testing.T) {
	n := New(Config{})
	n.fail(errors.New("cannot open the task database"))
	n.setRetryError(nil) // the manager has started
	if l := n.Local(); l.State != Failed || l.Error != "cannot open the task database" {
		t.Errorf("local state is %+v, want Failed with the agent's error", l)
	}
}

func TestShown_isTheStateOfDockerInfo(t *testing.T) {
	const manager, worker = swarmv1.NodeRole_MANAGER, swarmv1.NodeRole_WORKER
	broken := errors.New("broken")
	for _, test := range []struct {
		name    string
		state   state
		err     error
		role    swarmv1.NodeRole
		want    State
		wantErr error
	}{
		{"no swarm", inactive, nil, worker, Inactive, nil},
		{"a lock is not an error", locked, ErrLocked, worker, Locked, nil},
		{"a join is retried", enrolling, broken, worker, Pending, broken},
		{"no session yet", registering, nil, worker, Pending, nil},
		{"no manager yet", starting, nil, manager, Pending, nil},
		{"a manager does not start", starting, broken, manager, Failed, broken},
		{"a manager works", active, nil, manager, Active, nil},
		{"a manager is restarted", active, broken, manager, Failed, broken},
		{"a broken manager was demoted", active, broken, worker, Active, nil},
		{"a worker has failed", failed, broken, worker, Failed, broken},
	} {
		got, err := test.state.shown(test.err, test.role)
		if got != test.want || !errors.Is(err, test.wantErr) {
			t.Errorf("%s: got %s, %v; want %s, %v", test.name, got, err, test.want, test.wantErr)
		}
	}
}
