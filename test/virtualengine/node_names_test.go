//go:build linux

package virtualengine

import (
	"strings"
	"testing"
)

// TestNodeNames tests each response that --node-names changes. The managers of
// the other tests run without it.
func TestNodeNames(t *testing.T) {
	u := newUser(t)
	u = u.withManager(u.newManager("node-names", "--node-names"))
	u.awaitEngines(machines)
	began := now()
	u.docker("network", "create", "n2/lan").ok()
	u.docker("volume", "create", "data").ok()
	u.run("--name", "web", "--network", "lan", "-v", "data:/data", tiny, "tiny", "sleep")

	u.sub("containers", func(u *user) {
		sameList(u.t, "docker ps --no-trunc", u.names("--no-trunc"), []string{"n2/web"})
		for _, filter := range []string{"name=^/?web$", "name=n2/web", "node=n2", "network=lan", "network=n2/lan"} {
			sameList(u.t, "docker ps --filter "+filter, u.names("--filter", filter), []string{"n2/web"})
		}
	})
	u.sub("networks", testNodeNamesOfNetworks)
	u.sub("volumes", func(u *user) {
		for filter, want := range map[string]string{
			"name=data":      "n1/data\nn2/data\nn3/data\n",
			"node=n3":        "n3/data\n",
			"dangling=false": "n2/data\n",
			"dangling=true":  "n1/data\nn3/data\n",
		} {
			u.docker("volume", "ls", "-q", "--filter", filter).ok().wantStdout(want)
		}
	})
	u.sub("disk usage", func(u *user) {
		u.docker("system", "df", "-v").ok().wantOutput("\nn1/data ", "\nn3/data ", " n2/web\n")
	})
	u.sub("events", func(u *user) {
		// New CLIs omit the field from.
		body, err := u.mgr.get("/v1.41/events?since=" + began + "&until=" + now())
		if err != nil {
			u.t.Fatal(err)
		}
		var from []string
		for _, e := range readEvents(u.t, string(body)) {
			if e.Type == "container" && e.Action == "start" {
				from = append(from, e.From)
			}
		}
		sameList(u.t, "images of started containers", from, []string{tiny + " node:n2"})
	})
	u.sub("prune", func(u *user) {
		u.docker("rm", "-f", "n2/web").ok()
		u.docker("network", "prune", "-f").ok().wantStdout("Deleted Networks:\nn2/lan\n\n")
		status, body := u.call("POST", "/v1.41/volumes/prune") // this version prunes named volumes, too
		if status != 200 || !strings.Contains(body, `["n1/data","n2/data","n3/data"]`) {
			u.t.Errorf("volume prune: status %d: %s", status, body)
		}
	})
}

func testNodeNamesOfNetworks(u *user) {
	list := func(filter string) []string {
		u.t.Helper()
		return u.docker("network", "ls", "--format", "{{.Name}}", "--filter", filter).ok().lines()
	}
	sameList(u.t, "host networks", list("driver=host"), []string{"n1/host", "n2/host", "n3/host"})
	sameList(u.t, "networks of n2", list("node=n2"), []string{"n2/bridge", "n2/host", "n2/lan", "n2/none"})
	equal(u.t, "ID of n3/bridge", u.output("network", "inspect", "-f", "{{.Id}}", "n3/bridge"),
		u.onEngine("n3").output("network", "inspect", "-f", "{{.Id}}", "bridge"))
	_, body := u.call("GET", "/networks/lan")
	if !strings.Contains(body, `"Name":"n2/lan"`) || !strings.Contains(body, `"Node":{`) {
		u.t.Errorf("the network lacks its node: %s", body)
	}

	// Compose finds its networks only by their exact names.
	sameList(u.t, "networks with the exact name", list("name=lan"), []string{"lan"})
	u.docker("network", "create", "--label", "com.docker.compose.network=default", "n1/project").ok()
	sameList(u.t, "networks of Compose", list("label=com.docker.compose.network"), []string{"project"})
	u.docker("network", "rm", "project").ok()
}
