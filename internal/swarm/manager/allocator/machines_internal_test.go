package allocator

import (
	"net/netip"
	"slices"
	"testing"
)

func TestLimitClaim_boundsWhatAWorkerExcludes(t *testing.T) {
	p := netip.MustParsePrefix
	claimed := []netip.Prefix{p("0.0.0.0/0"), p("10.0.0.0/8"), p("172.16.0.0/12"), p("10.0.0.0/10"), p("10.64.0.0/24")}
	if got := limitClaim(claimed, []netip.Prefix{p("10.0.0.0/8")}); !slices.Equal(got, claimed[3:4]) {
		t.Errorf("got %v, want %v", got, claimed[3:4])
	}
}
