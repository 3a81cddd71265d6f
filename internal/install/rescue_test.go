package install

import (
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/lib/version"
)

func (s *site) crash(names string) {
	for name := range strings.FieldsSeq(names) {
		s.machine(name).crashesAt = time.Now()
	}
}

func TestInstall_firstReplacesASkepThatDoesNotStayUp(t *testing.T) {
	for name, c := range map[string]struct{ machines, crashing, order string }{
		"the only manager":              {"n1", "n1", "n1"},
		"two of three managers":         {"n1 n2 n3 n4", "n1 n3", "n1 n3 n4 n2"},
		"all managers":                  {"n1 n2 n3 n4", "n1 n2 n3", "n1 n2 n3 n4"},
		"a worker, and the leader last": {"n1 n2 n3 n4", "n4", "n4 n2 n3 n1"},
	} {
		inVirtualTime(t, name, 4, func(t *testing.T, s *site) {
			s.mustInstall(oldVersion, c.machines)
			roles := s.roles()
			s.crash(c.crashing)
			s.mustInstall(newVersion, c.machines)
			if got := s.changed("package"); got != c.order {
				t.Errorf("the order was %s, want %s", got, c.order)
			}
			wantComplete(t, s, newVersion, c.machines, roles)
		})
	}
}

func TestInstall_alsoReplacesAManagerThatCrashesWhenTheMajorityIsBack(t *testing.T) {
	inVirtualTime(t, "three managers", 4, func(t *testing.T, s *site) {
		s.mustInstall(oldVersion, "n1 n2 n3 n4")
		s.crash("n1 n2")
		s.machine("n3").crashesAsLeader = true
		s.mustInstall(newVersion, "n1 n2 n3 n4")
		if got := s.changed("package"); got != "n1 n2 n3 n4" {
			t.Errorf("the order was %s, want the worker last", got)
		}
	})
}

func TestInstall_leavesWorkingMachinesAloneIfAReplacementDoesNotHelp(t *testing.T) {
	inVirtualTime(t, "the new version fails too", 3, func(t *testing.T, s *site) {
		s.mustInstall(oldVersion, "n1 n2 n3")
		s.crash("n2")
		s.machine("n2").failsAfter = time.Nanosecond
		wantError(t, s.install(newVersion, "n1 n2 n3"), "has not come back", "root@n2: skep does not answer")
		if got := s.changed("package"); got != "n2" {
			t.Errorf("%s were upgraded, want only n2", got)
		}
	})
}

func TestInstall_replacesACrashingSkepOnlyByANewerOne(t *testing.T) {
	inVirtualTime(t, "one machine", 1, func(t *testing.T, s *site) {
		s.mustInstall(newVersion, "n1")
		s.crash("n1")
		wantError(t, s.install(newVersion, "n1"), "skep "+version.Version+" does not stay up", "newer packages")
		wantError(t, s.install(oldVersion, "n1"), "has the older "+compat.Previous)
		if len(s.changes) > 0 {
			t.Errorf("the changes are %q", s.changes)
		}
	})
}
