//go:build linux

package chaos_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// namingLimit is how long after the beginning of a fault skep doctor may still miss it.
const namingLimit = 45 * time.Second

// report has the faults that skep doctor has found, and its notes.
type report struct{ Findings, Notes []finding.Finding }

// doctor runs skep doctor against a machine.
func (s *swarm) doctor(ctx context.Context, m *machine) (r report, err error) {
	ctx, cancel := context.WithTimeout(ctx, namingLimit)
	defer cancel()
	out, failed := exec.CommandContext(ctx, s.Exe, "doctor", "--json", "--host", m.DaemonHost).Output()
	if err := json.Unmarshal(out, &r); err != nil {
		return r, fmt.Errorf("skep doctor on %s: %w", m.Name, errors.Join(failed, err))
	}
	if (failed != nil) != (len(r.Findings) > 0) {
		return r, fmt.Errorf("skep doctor on %s ends with %v for the findings %+v", m.Name, failed, r.Findings)
	}
	return r, nil
}

// checkNamed waits until skep doctor on a manager without faults names the last of the faults.
func (s *swarm) checkNamed(t *testing.T, faults []fault) {
	t.Helper()
	f := faults[len(faults)-1]
	witnesses := slices.DeleteFunc(s.withRole(true), func(m *machine) bool {
		return slices.ContainsFunc(faults, func(f fault) bool { return f.on == m })
	})
	if len(f.named) == 0 {
		return
	}
	took := labtest.Eventually(t, namingLimit, func() error {
		r, err := s.doctor(t.Context(), witnesses[0])
		// A drained worker that is down is only a note, since that is what maintenance looks like.
		isDrainedAndDown := func(note finding.Finding) bool { return note.Check == finding.Node && note.Node == f.on.Name }
		if slices.ContainsFunc(r.Notes, isDrainedAndDown) {
			return err
		}
		found := r.Findings
		// Two faults may cost the quorum, and a manager without a leader cannot examine the other nodes.
		noLeader := len(faults) > 1 && slices.ContainsFunc(found, isLossOfQuorum)
		if err == nil && !noLeader && !slices.ContainsFunc(found, f.isNamedBy) {
			err = fmt.Errorf("skep doctor on %s does not name the %s: %+v", witnesses[0].Name, f, found)
		}
		return err
	})
	t.Logf("skep doctor names it after %.1f s", took.Seconds())
}

func isLossOfQuorum(found finding.Finding) bool {
	return found.Check == finding.Quorum && found.Node == ""
}

func (f fault) isNamedBy(found finding.Finding) bool {
	concerns := func(m *machine) bool { return found.Node == m.Name || found.Peer == m.Name }
	return slices.Contains(f.named, found.Check) && concerns(f.on) && (!f.pair || concerns(f.peer))
}

func (s *swarm) checkDoctorIsClean(ctx context.Context, m *machine) error {
	r, err := s.doctor(ctx, m)
	if len(r.Findings) > 0 {
		return fmt.Errorf("skep doctor on %s finds %+v", m.Name, r.Findings)
	}
	return err
}
