package dockerapi

import (
	"strings"
	"testing"
)

func TestContainerIn_findsTheContainerOfAProcess(t *testing.T) {
	a, b := strings.Repeat("a", 64), strings.Repeat("b", 64)
	for name, tc := range map[string]struct{ cgroups, own, want string }{
		"systemd":             {"0::/system.slice/docker-" + a + ".scope\n", "0::/system.slice/skep.service\n", a},
		"cgroupfs":            {"5:memory:/docker/" + a + "\n0::/\n", "0::/\n", a},
		"a user's shell":      {"0::/user.slice/session-3.scope\n", "0::/\n", ""},
		"an inner cgroup":     {"0::/docker/" + a + "/docker/" + b + "\n", "0::/\n", a},
		"skep's container":    {"0::/docker/" + a + "\n", "0::/docker/" + a + "\n", ""},
		"in skep's container": {"0::/docker/" + a + "/docker/" + b + "\n", "0::/docker/" + a + "\n", b},
	} {
		if got := containerIn(tc.cgroups, tc.own); got != tc.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
