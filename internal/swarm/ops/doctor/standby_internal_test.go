package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestRoundFindings_nameLongFreezesAndRecentDamage(t *testing.T) {
	now := time.Now()
	for want, s := range map[string]volumestatus.Standby{
		"": {Frozen: 2 * time.Second, Repaired: now.Add(-25 * time.Hour)},
		"for 3.0s, because it is on ext4. Change its file system": {Frozen: 3 * time.Second, NoSnapshot: "it is on ext4"},
		"on n2 had missing or damaged files":                      {Repaired: now, Node: &volumestatus.Node{Hostname: "n2"}},
	} {
		var got string
		for _, f := range roundFindings("stack shop", &s, now) {
			got += f.Cause + " " + f.Remedy
		}
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("the findings are %q, want %q", got, want)
		}
	}
}
