package doctor_test

import (
	"path/filepath"
	"testing"
)

func TestNodeFacts_measuresEachFileSystemOnce(t *testing.T) {
	dir := t.TempDir()
	inSwarm(t, 1, 1, func(s *swarm) {
		s.n(1).dirs = []string{dir, filepath.Dir(dir), filepath.Join(dir, "missing")}
		disks := s.n(1).NodeFacts(s.t.Context(), false).Disks
		if len(disks) != 2 || disks[1].Error == "" {
			t.Fatalf("got %+v", disks)
		}
		if d := disks[0]; d.Dir != dir || d.Free == 0 || d.Used < 0 || d.Used >= 100 || d.Error != "" {
			t.Errorf("got %+v", d)
		}
	})
}
