package swarmcmd

import (
	"strings"
	"testing"
)

func TestListenAddress(t *testing.T) {
	for _, tc := range []struct {
		listen string
		port   uint16
		want   string // "" for an error
	}{
		{"127.0.0.1", 0, "127.0.0.1:0"},
		{"127.0.0.1", 8080, "127.0.0.1:8080"},
		{"10.0.0.5:8443", 0, "10.0.0.5:8443"},
		{"10.0.0.5:8443", 8080, ""},
		{"::1", 8080, "[::1]:8080"},
		{"[::1]", 0, "[::1]:0"},
		{"[::1]:8080", 0, "[::1]:8080"},
		{"localhost", 0, "localhost:0"},
	} {
		if got, err := listenAddress(tc.listen, tc.port); got != tc.want || (err == nil) != (tc.want != "") {
			t.Errorf("--listen %s --port %d: %q, %v", tc.listen, tc.port, got, err)
		}
	}
}

func TestPrintForwarding_namesTheAddressThatSSHHasUsed(t *testing.T) {
	for connection, want := range map[string]string{
		"10.0.0.9 51000 10.0.0.1 22": "Run this on your own machine before you open the link there: ssh -N -L 8080:127.0.0.1:8080 10.0.0.1\n",
		"":                           "", // not by ssh
	} {
		t.Setenv("SSH_CONNECTION", connection)
		cmd := newUICommand()
		var out strings.Builder
		cmd.SetOut(&out)
		printForwarding(cmd, "http://127.0.0.1:8080/?key=x")
		if out.String() != want {
			t.Errorf("%q: got %q", connection, out.String())
		}
	}
}
