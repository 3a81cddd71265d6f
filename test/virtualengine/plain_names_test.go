//go:build linux

package virtualengine

import (
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// TestPlainNames checks that lists show the names that objects were created with.
// In the long run, it uses every CLI on this machine.
func TestPlainNames(t *testing.T) {
	u := newUser(t)
	clis := u.testEnv.clis
	if !longtest.Enabled() {
		clis = clis[:1]
	}
	for _, c := range clis {
		u.sub("docker "+c.Version+" at "+c.Path, func(u *user) { testPlainNames(u.withCLI(c)) })
	}
}

func testPlainNames(u *user) {
	u.docker("network", "create", "lan").ok()
	u.docker("volume", "create", "data").ok()
	u.docker("run", "-d", "--name", "web", "--network", "lan", "-v", "data:/data", tiny, "tiny", "sleep").ok()
	full := u.nodeOf("web") + "/web"

	sameList(u.t, "docker ps", u.names(), []string{"web"})
	sameList(u.t, "docker ps --no-trunc", u.names("--no-trunc"), []string{"web," + full})
	for _, filter := range []string{"name=^/?web$", "name=" + full, "node=" + u.nodeOf("web"), "network=lan"} {
		sameList(u.t, "docker ps --filter "+filter, u.names("--filter", filter), []string{"web"})
	}
	networks := u.docker("network", "ls", "--format", "{{.Name}}").ok().lines()
	sameList(u.t, "docker network ls", networks, []string{"bridge", "host", "lan", "none"})
	sameList(u.t, "docker volume ls", u.docker("volume", "ls", "-q").ok().lines(), []string{"data"})
	equal(u.t, "name of the volume", u.output("volume", "inspect", "-f", "{{.Name}}", "data"), "data")
	equal(u.t, "name of the network", u.output("network", "inspect", "-f", "{{.Name}}", "lan"), "lan")

	u.docker("run", "-d", "--name", "plain", "--network", "bridge", tiny, "tiny", "sleep").ok()
	for network, container := range map[string]string{"lan": "web", "bridge": "plain"} {
		id := u.output("network", "ls", "--no-trunc", "-q", "--filter", "name="+network)
		equal(u.t, "ID of network "+network, u.output("network", "inspect", "-f", "{{.Id}}", network), id)
		equal(u.t, "network of "+container, u.inspect("{{(index .NetworkSettings.Networks \""+network+"\").NetworkID}}", container), id)
		sameList(u.t, "containers on "+network, u.names("--filter", "network="+id), []string{container})
	}

	u.docker("rm", "-f", full, "plain").ok()
	u.docker("network", "prune", "-f").ok().wantStdout("Deleted Networks:\nlan\n\n")
	u.docker("volume", "rm", "data").ok().wantStdout("data\n")
}
