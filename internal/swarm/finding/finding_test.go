package finding

import (
	"slices"
	"testing"
)

func TestSet_keepsTheLatestFindingsOfEachSource(t *testing.T) {
	disk, clock, path := Finding{Check: Disk}, Finding{Check: Clock}, Finding{Check: Path}
	var s Set
	s.Replace("b", disk)
	s.Replace("a", path)
	s.Replace("c", path)
	s.Replace("a", clock)
	s.Replace("c")
	if got, want := s.List(), []Finding{clock, disk}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
