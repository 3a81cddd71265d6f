package node

import "testing"

func TestSettings_moveKeepsTheAdvertisedHost(t *testing.T) {
	eth0 := machine(on("eth0", "10.0.0.5"), on("eth1", "10.1.0.5"))
	for name, row := range map[string]struct{ before, listen, advertise, seen, want string }{
		"the advertised host":                 {"10.0.0.5:2378", "0.0.0.0:2377", "", "", "10.0.0.5:2377"},
		"a host outside, behind NAT":          {"203.0.113.7:2378", "10.0.0.5:2377", "", "", "203.0.113.7:2377"},
		"the host that the others see":        {"0.0.0.0:2378", "0.0.0.0:2377", "", "10.0.0.5:2378", "10.0.0.5:2377"},
		"a requested host":                    {"10.0.0.5:2378", "0.0.0.0:2377", "eth1", "", "10.1.0.5:2377"},
		"a requested address":                 {"10.0.0.5:2378", "0.0.0.0:2377", "10.1.0.5:4000", "", "10.1.0.5:4000"},
		"an unknown host":                     {"0.0.0.0:2378", "0.0.0.0:2377", "", "", "the other managers' address for this one is not known: set AdvertiseAddr, too"},
		"a requested address of all machines": {"10.0.0.5:2378", "0.0.0.0:2377", "0.0.0.0", "", "advertise address must be a non-zero IP address or network interface (with optional port number)"},
	} {
		s := settings{Listen: "0.0.0.0:2378", Advertise: row.before}
		got := ""
		if err := s.move(row.listen, row.advertise, row.seen, eth0); err != nil {
			got = err.Error()
		} else if got = s.Advertise; s.Listen != row.listen {
			t.Errorf("%s: listens at %s, want %s", name, s.Listen, row.listen)
		}
		if got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}
