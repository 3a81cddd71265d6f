package dockerapi

import "testing"

func TestContainerNames(t *testing.T) {
	for _, tc := range []struct{ asked, path, id, name string }{
		{"/v1.51/containers/web/kill", "/containers/abc/kill", "abc", "web"},
		{"/containers/n1/web/kill", "/containers/abc/kill", "abc", "n1/web"},
		{"/v1.51/containers/web", "/containers/abc", "abc", "web"},
		{"/v1.51/containers/kill/kill", "/containers/abc/kill", "abc", "kill"},
		{"/v1.51/commit", "/commit", "", ""},
		{"/v1.51/other", "/containers/abc/kill", "abc", "abc"},
	} {
		if id, name := containerNames(tc.asked, tc.path); id != tc.id || name != tc.name {
			t.Errorf("containerNames(%q, %q) = %q, %q; want %q, %q", tc.asked, tc.path, id, name, tc.id, tc.name)
		}
	}
}
