package networkclient

import "testing"

func TestRestore_readsVersion1(t *testing.T) {
	c := New(Config{Path: "testdata/v1"})
	c.restore()
	n := c.state["1x3twb9mcao1tz1b5qu4s6n17"]
	if len(c.state) != 3 || c.epoch == "" || n == nil {
		t.Fatalf("%d networks of the epoch %q", len(c.state), c.epoch)
	}
	var names []string
	for _, m := range n.Members {
		names = append(names, m.GetName())
	}
	if n.Version == 0 || n.Settings.GetName() != "net" || len(n.Services) != 1 || len(n.Hosts) != 2 || len(names) != 3 {
		t.Errorf("version %d, %v, services %v, hosts %v, members %q", n.Version, n.Settings, n.Services, n.Hosts, names)
	}
}
