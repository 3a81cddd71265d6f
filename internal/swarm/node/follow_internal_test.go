package node

import (
	"os"
	"slices"
	"testing"
)

func TestFollow_replacesOnlyAddressesThatHaveLeftTheirInterface(t *testing.T) {
	const old = "10.0.0.5"
	seen := map[string]string{old: "eth0"}
	all := settings{Listen: old + ":2377", Advertise: old + ":2377", DataPath: old, Local: old, Interfaces: seen}
	nat := settings{Listen: old + ":2377", Advertise: "192.0.2.1:2377", Local: "192.0.2.1", Interfaces: seen}
	olderWorker := settings{Listen: "0.0.0.0:2377", Advertise: "0.0.0.0:2377", Local: old}
	detected := settings{Listen: "0.0.0.0:2377", Advertise: old + ":2377", Local: old, Follows: true, Interfaces: seen}
	for name, row := range map[string]struct {
		was           settings
		now           ifaces
		want, missing []string
	}{
		"configured addresses": {all, machine(on("eth0", "10.0.0.6"), on("eth1", "10.1.0.5")), []string{"10.0.0.6"}, nil},
		"behind NAT":           {nat, machine(on("eth0", "10.0.0.6")), []string{"10.0.0.6", "192.0.2.1"}, nil},
		"an older release":     {olderWorker, machine(on("eth0", "10.0.0.6")), []string{"10.0.0.6"}, nil},
		"a likely one of two":  {all, machine(on("eth0", "10.0.0.6", "10.0.0.9")), []string{"10.0.0.9"}, nil},
		"no way to choose":     {all, machine(on("eth0", "10.0.0.6", "10.0.0.7")), []string{old}, []string{old}},
		"a late interface":     {all, machine(on("eth1", "10.1.0.5")), []string{old}, []string{old}},
		"between two leases":   {detected, machine(on("eth0"), on("tun0", "10.1.0.5")), []string{old}, []string{old}},
		"only skep's own":      {olderWorker, machine(on("skep0", "10.255.0.3")), []string{old}, []string{old}},
		"another family":       {all, machine(on("eth0", "2001:db8::5")), []string{old}, []string{old}},
	} {
		now, _ := row.now()
		missing := row.was.follow(now, []string{"10.0.0.9"}, nil)
		if got := row.was.hosts(); !slices.Equal(got, row.want) || !slices.Equal(missing, row.missing) {
			t.Errorf("%s: got %v, missing %v; want %v, %v", name, got, missing, row.want, row.missing)
		}
	}
}

func TestApplyAddresses_followsAnOutdatedFlagAtEachStart(t *testing.T) {
	n := New(Config{Dir: t.TempDir(), Advertise: "10.0.0.5"})
	set := &settings{Step: member, Listen: "0.0.0.0:2377"}
	for _, ip := range []string{"10.0.0.5", "10.0.0.6", "10.0.0.6", "10.0.0.7"} {
		n.ifaces = machine(on("eth0", ip))
		var err error
		if set, err = n.applyAddresses(set); err != nil || set.Advertise != ip+":2377" || set.Local != ip {
			t.Fatalf("at %s: got %+v, %v", ip, set, err)
		}
	}
}

func TestApplyAddresses_detectsTheAddressOfARenamedInterface(t *testing.T) {
	n := New(Config{Dir: t.TempDir()})
	n.ifaces = machine(on("ens3", "10.0.0.6"), on("skep0", "10.255.0.3"))
	set, err := n.applyAddresses(&settings{
		Step: member, Listen: "0.0.0.0:2377", Advertise: "10.0.0.5:2377", Local: "10.0.0.5", Follows: true,
		Interfaces: map[string]string{"10.0.0.5": "eth0"},
	})
	if err != nil || set.Advertise != "10.0.0.6:2377" {
		t.Errorf("got %+v, %v", set, err)
	}
}

func TestApplyAddresses_givesAPromotedWorkerItsNewAddress(t *testing.T) {
	n := New(Config{Dir: t.TempDir()})
	n.ifaces = machine(on("eth0", "10.0.0.6"))
	check := func(want string) {
		t.Helper()
		set, err := n.applyAddresses(&settings{
			Step: member, Listen: "0.0.0.0:2377", Advertise: "0.0.0.0:2377", Local: "10.0.0.5",
		})
		if err != nil || set.Advertise != want || set.Local != "10.0.0.6" {
			t.Errorf("got %+v, %v; want the advertised address %s", set, err, want)
		}
	}
	check("0.0.0.0:2377") // the managers detect it at a promotion
	if err := os.Mkdir(n.folder.path(raftFolder), 0o700); err != nil {
		t.Fatal(err)
	}
	check("10.0.0.6:2377")
}
