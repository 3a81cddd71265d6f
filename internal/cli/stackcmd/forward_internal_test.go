package stackcmd

import "testing"

func TestParseForwardedPorts_takesOneOrTwoTCPPorts(t *testing.T) {
	for text, want := range map[string][2]uint16{"5432": {5432, 5432}, "15432:5432/tcp": {15432, 5432}, "0:80": {0, 80}} {
		if local, remote, err := parseForwardedPorts(text); err != nil || [2]uint16{local, remote} != want {
			t.Errorf("%s: got %d, %d, %v", text, local, remote, err)
		}
	}
	for _, text := range []string{"", "0", "80:", "65536", "53/udp", "0.0.0.0:80:80", "-1"} {
		if _, _, err := parseForwardedPorts(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
