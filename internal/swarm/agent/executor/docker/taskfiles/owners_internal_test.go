package taskfiles

import "testing"

func TestIDMap_followsTheRangesOfTheEnginesAccount(t *testing.T) {
	const subIDs = "#old:1000:5\nann:100000:65536\nbob:1000:1\nann:1000:9\nnonsense\nbob:200000:100"
	for _, test := range []struct {
		root int
		id   string
		want int // 0 for an error
	}{
		{1000, "0", 1000}, {1000, "1", 200000}, {1000, "100", 200099}, {1000, "101", 0},
		{100000, "", 100000}, {100000, "65536", 1000},
		{300000, "33", 300033}, {300000, "-1", 0},
	} {
		got, err := parseIDMap(subIDs, test.root).onMachine(test.id)
		if got != test.want || (err != nil) != (test.want == 0) {
			t.Errorf("ID %q with root at %d: got %d, %v; want %d", test.id, test.root, got, err, test.want)
		}
	}
}
