package driver

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/go-plugins-helpers/network"
)

func TestHosts_haveAPlainAddressWhileAContainerIsInTheNetwork(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "containers", "c1", "hosts")
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	want := func(text string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || string(got) != text {
			t.Errorf("hosts is %q, %v; want %q", got, err, text)
		}
	}
	n := newNode(t)
	n.start()
	must(t, n.SetEngineRoot(root))
	n.stop()
	n.start() // after a reboot, containers start before the engine has an API
	n.create("e1", "red", "4097")

	const others = "127.0.0.1\tlocalhost\n::ffff:10.0.0.55\tother\n"
	c := n.run("e1", 5)
	must(t, os.WriteFile(path, []byte(others+"::ffff:10.0.0.5\tweb\nfd00::5\tweb\n"), 0o600))
	must(t, n.call("NetworkDriver.EndpointOperInfo", &network.InfoRequest{NetworkID: "e1", EndpointID: c.id}, nil))
	want(others + "10.0.0.5\tweb\nfd00::5\tweb\n")

	n.stop()
	n.start()
	c.end("e1")
	want(others + "fd00::5\tweb\n")
}
