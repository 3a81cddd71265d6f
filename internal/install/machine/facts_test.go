package machine

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"unicode"

	"github.com/skep/skep/internal/install/packagedir"
)

const surveyOutput = `hostname n1
systemd
format deb
arch amd64
skep 0.5.0
package installed
program dockerd
program docker
program ssh
program ip
free /usr 2048
free /var/lib 1024
free /var/cache 4096
address eth0 192.0.2.1/24
address eth0 192.0.2.80/32
address eth0 2001:db8::1/64
address tun0 10.8.0.2
address docker0 172.17.0.1/16
address br-0123456789ab 172.18.0.1/16
address br-lan 10.0.0.1/24
docker-socket
engine 20.10.24+dfsg1 active
firewall ufw
`

func TestParseFacts(t *testing.T) {
	address := func(text string) Address { return Address{Addr: netip.MustParseAddr(text)} }
	floating := address("192.0.2.80")
	floating.IsSecondary = true
	want := Facts{
		Hostname: "n1", HasSystemd: true, Kind: packagedir.Kind{Format: packagedir.Deb, Arch: "amd64"},
		Skep: "0.5.0", IsSkepComplete: true, Missing: []Tool{Restic, NFTables}, CanListAddresses: true,
		FullestDir: "/var/lib", Free: 1 << 20,
		Addresses:       []Address{address("192.0.2.1"), floating, address("2001:db8::1"), address("10.8.0.2"), address("10.0.0.1")},
		HasDockerSocket: true, EngineVersion: "20.10.24+dfsg1", IsInDockerSwarm: true, FirewallManager: "ufw",
	}
	if got := parseFacts(surveyOutput); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestParseFacts_knowsRemovedAndHalfInstalledPackages(t *testing.T) {
	if f := parseFacts("skep 0.5.0\npackage config-files\n"); f.Skep != "" {
		t.Errorf("a removed package has the version %s", f.Skep)
	}
	if f := parseFacts("skep 0.5.0\npackage half-configured\n"); f.Skep != "0.5.0" || f.IsSkepComplete {
		t.Errorf("a half-installed package gives %+v", f)
	}
}

func TestParseFacts_knowsASkepThatDoesNotStayUp(t *testing.T) {
	for line, want := range map[string]bool{
		"enabled running 0 3":             false,
		"enabled running 7 3":             true,
		"enabled start 7 0":               true,
		"enabled running 7 3600":          false,
		"enabled auto-restart 0 3600":     true,
		"enabled auto-restart-queued 0 1": true,
		"enabled failed 5 86400":          true,
		"disabled failed 5 3":             false,
		"enabled dead 5 3":                false,
		" dead 0 3":                       false,
	} {
		f := parseFacts("service " + line)
		if f.IsCrashing != want || f.RunsDaemon != want {
			t.Errorf("%q gives IsCrashing %v and RunsDaemon %v, want %v", line, f.IsCrashing, f.RunsDaemon, want)
		}
	}
}

func FuzzParseFacts(f *testing.F) {
	f.Add(surveyOutput)
	f.Add("hostname \x1b[2Jn1\nfree /usr -1\naddress eth0 fe80::1%$(id)/64\n")
	f.Fuzz(func(t *testing.T, output string) {
		facts := parseFacts(output)
		if strings.ContainsFunc(facts.Hostname+facts.EngineVersion+facts.FullestDir, unicode.IsControl) {
			t.Errorf("%+v has control characters", facts)
		}
		// Addresses become words in scripts and in the rules of the firewall.
		for _, address := range facts.Addresses {
			if strings.Trim(address.String(), "0123456789abcdef:.") != "" {
				t.Errorf("the address %s has other characters", address)
			}
		}
	})
}
