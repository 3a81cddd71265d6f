package driver

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/go-plugins-helpers/ipam"
)

func TestRequestAddress_doesNotBlockOnAMissingSecondRequest(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(p *pool, four netip.Addr)
		want time.Duration
	}{
		{"the engine has disconnected", func(*pool, netip.Addr) {}, pairTimeout},
		{"the engine has released the first address", func(p *pool, four netip.Addr) {
			_, err := p.releaseAddress(p.t.Context(), &ipam.ReleaseAddressRequest{PoolID: "red 10.0.0.0/24", Address: four.String()})
			must(p.t, err)
		}, 0},
		{"the engine has no IPv6 in this network", func(p *pool, _ netip.Addr) {
			for _, before := range p.pairs {
				p.endPair("red", before)
			}
			p.networks["e1"].Subnets = p.networks["e1"].Subnets[:1]
			p.four()
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPool(t)
				first := p.four()
				began := time.Now()
				c.then(p, first)
				second := p.four()
				if took := time.Since(began); took != c.want {
					t.Errorf("the next container waited for %v, want %v", took, c.want)
				}
				if len(p.networks["e1"].Subnets) == 2 && p.six() != addrSix(second.As4()[3]) {
					t.Error("the next container got the first one's address")
				}
			})
		})
	}
}
