package allocator_test

import (
	"regexp"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestRun_allocatesSubnetsByTheirSize(t *testing.T) {
	sized := func(name, size string) *swarmv1.Network {
		return network(name, subnets(&swarmv1.IPAMConfig{Subnet: size}))
	}
	// An earlier release has taken the size for the subnet.
	earlier, state := sized("earlier", "0.0.0.0/22"), overlay("0.0.0.0/22", "0.0.0.1", "4096")
	earlier.DriverState, earlier.Ipam = state.GetDriverState(), state.GetIpam()
	lead(t, func(s *swarm) {
		for _, c := range []struct{ name, size, want string }{
			{"small", "0.0.0.0/28", `^10.0.0.0/28$`},
			{"large", "0.0.0.0/22", `^10.0.4.0/22$`},
			{"again", "0.0.0.0/22", `^10.0.8.0/22$`},
			{"six", "::/80", `^fd.*/80$`},
		} {
			s.create(sized(c.name, c.size))
			all := s.store.View().Networks.Get(c.name).GetIpam().GetConfigs()
			if len(all) == 0 || !regexp.MustCompile(c.want).MatchString(all[len(all)-1].GetSubnet()) {
				s.Errorf("%s has become %v, want %s", c.size, all, c.want)
			}
		}
		s.create(web("web", nil, "earlier"))
		s.wantIn("0.0.0.0/22", virtualIPs(s, "web")...)
	}, earlier)
}
