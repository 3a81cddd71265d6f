//go:build linux

package virtualengine

import (
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/lab/labtest"
)

func TestVolume(t *testing.T) {
	u := newUser(t)
	list := func(u *user, args ...string) []string {
		u.t.Helper()
		return u.docker(append([]string{"volume", "ls", "-q"}, args...)...).ok().lines()
	}
	// nodes returns the nodes that have a volume.
	nodes := func(u *user, name string) []string {
		u.t.Helper()
		return slices.DeleteFunc(u.testEnv.names(), func(node string) bool {
			return labtest.Get(u.onEngine(node).host, "/volumes/"+name, nil) != nil
		})
	}
	all := u.testEnv.names()
	u.sub("create creates it on all nodes, or on the given one", func(u *user) {
		u.docker("volume", "create", "--label", "tier=db", "data").ok().wantStdout("data\n")
		u.docker("volume", "create", "n2/only").ok().wantStdout("n2/only\n")
		sameList(u.t, "docker volume ls", list(u), []string{"data", "only"})
		sameList(u.t, "nodes with data", nodes(u, "data"), all)
		sameList(u.t, "nodes with only", nodes(u, "only"), []string{"n2"})
		u.docker("volume", "create", "data").ok().wantStdout("data\n")
		u.docker("volume", "create", "n9/data").wantStatus(1).wantStderr("n9")
		u.docker("volume", "create", "bad name").wantStatus(1).wantStderr("includes invalid characters for a local volume name")
		u.docker("volume", "ls").ok().wantOutput("DRIVER", "VOLUME NAME", " only\n")
	})
	u.sub("an unnamed volume gets the same name on all nodes", func(u *user) {
		name := u.output("volume", "create")
		if !fullID.MatchString(name) {
			u.t.Errorf("volume create prints %q", name)
		}
		sameList(u.t, "volumes", list(u, "--filter", "name="+name), []string{name})
		sameList(u.t, "nodes", nodes(u, name), all)
		u.docker("volume", "rm", name).ok()
	})
	u.sub("inspect shows one of them, or that of the given node", func(u *user) {
		u.docker("volume", "inspect", "-f", "{{.Driver}} {{.Labels.tier}} {{.Scope}}", "n3/data").ok().wantStdout("local db local\n")
		u.docker("volume", "inspect", "n2/only").ok()
		u.docker("volume", "inspect", "only").ok()
		u.docker("volume", "inspect", "data").ok()
		u.docker("volume", "inspect", "nosuch").wantStatus(1).wantStdout("[]\n").wantStderr("nosuch")
		u.docker("volume", "inspect", "n1/only").wantStatus(1).wantStderr("no such volume")
	})
	for _, tc := range []struct {
		filters string
		want    []string
	}{
		{"name=data", []string{"data"}},
		{"name=dat node=n2", []string{"data"}},
		{"name=n3/data", []string{"n3/data"}},
		{"name=only node=n1", nil},
		{"label=tier", []string{"data"}},
		{"label=tier=web", nil},
		{"driver=local node=n2", []string{"data", "only"}},
		{"driver=nosuch", nil},
		{"dangling=true name=only", []string{"only"}},
		{"dangling=false", nil},
	} {
		u.sub("filter "+tc.filters, func(u *user) {
			var args []string
			for f := range strings.FieldsSeq(tc.filters) {
				args = append(args, "--filter", f)
			}
			sameList(u.t, "volumes", list(u, args...), tc.want)
		})
	}
	u.sub("a container can use a volume on any node, and its data persists", func(u *user) {
		for _, node := range []string{"n1", "n2", "n3"} {
			at := "constraint:node==" + node
			u.docker("run", "--rm", "--network", "none", "-e", at, "-v", "data:/data", tiny, "tiny", "write", "/data/node", node).ok()
		}
		for _, node := range []string{"n1", "n3"} {
			at := "constraint:node==" + node
			u.docker("run", "--rm", "--network", "none", "-e", at, "--mount", "source=data,target=/data", tiny, "tiny", "cat", "/data/node").ok().wantStdout(node + "\n")
		}
		u.run("--name", "holder", "-v", "data:/data", "-v", "/anonymous", tiny, "tiny", "sleep")
		sameList(u.t, "volumes in use", list(u, "--filter", "dangling=false", "--filter", "name=data"), []string{"data"})
		sameList(u.t, "unused volumes", list(u, "--filter", "dangling=true"), []string{"only"})
	})
	u.sub("rm removes it on all nodes, or on the given one, unless it is in use", func(u *user) {
		u.docker("volume", "rm", "data").wantStatus(1).wantStderr("volume is in use")
		node := u.nodeOf("holder")
		u.docker("volume", "inspect", node+"/data").ok()
		u.docker("rm", "-fv", "holder").ok()
		u.docker("volume", "rm", node+"/data").ok().wantStdout(node + "/data\n")
		u.docker("volume", "rm", "data", "only").ok().wantStdout("data\nonly\n")
		sameList(u.t, "volumes", list(u), nil)
		u.docker("volume", "rm", "data").wantStatus(1).wantStderr("data")
		u.docker("volume", "rm", "-f", "data").ok()
	})
	u.sub("prune removes unused volumes on all nodes", func(u *user) {
		u.docker("volume", "create", "named").ok()
		for _, node := range []string{"n1", "n3"} {
			u.create("-v", "/left", "--name", "leaves-"+node, "-e", "constraint:node=="+node)
			u.docker("rm", "-f", "leaves-"+node).ok()
		}
		before := list(u)
		equal(u.t, "volumes", len(before), 3)
		u.docker("volume", "prune", "-f").ok().wantOutput("Total reclaimed space: ")
		// API versions before 1.42 prune named volumes, too.
		if left := list(u); len(left) > 0 {
			sameList(u.t, "volumes", left, []string{"named"})
			sameList(u.t, "nodes", nodes(u, "named"), all)
			u.docker("volume", "rm", "named").ok()
		}
	})
}

func TestSystem(t *testing.T) {
	u := newUser(t)
	u.sub("version", func(u *user) {
		u.docker("version").ok().wantOutput("Client:", "Server: skep", "API version:", "1.24")
		engine, err := apiversion.Parse(u.onEngine("n1").output("version", "-f", "{{.Server.APIVersion}}"))
		if err != nil {
			u.t.Fatal(err)
		}
		equal(u.t, "API version", u.output("version", "-f", "{{.Server.APIVersion}}"), engine.Clamp(apiversion.Min, apiversion.Max).String())
	})
	u.sub("info is the sum of the engines", func(u *user) {
		u.run("--name", "runs", tiny)
		u.run("--name", "paused", tiny)
		u.docker("pause", "paused").ok()
		u.docker("create", tiny).ok()
		equal(u.t, "containers", u.output("info", "-f", "{{.Containers}} {{.ContainersRunning}} {{.ContainersPaused}} {{.ContainersStopped}}"), "3 1 1 1")
		r := u.docker("info").ok().wantOutput("Server Version: skep/", "Role: primary", "Strategy: spread", "Nodes: 3", "Swarm: inactive",
			" n1: 10.99.0.11:2375\n", " n3: 10.99.0.13:2375\n", "└ Status: Healthy", "rack=b", "└ ServerVersion: ")
		equal(u.t, "healthy engines", strings.Count(r.stdout, "└ Status: Healthy"), 3)
		if id := u.output("info", "-f", "{{.ID}}"); id == "" {
			u.t.Error("there is no ID")
		}
	})
	u.sub("df adds up the disk usage of all engines", func(u *user) {
		u.docker("volume", "create", "data").ok()
		u.docker("system", "df").ok().wantOutput("TYPE", "Images          3         ", "Containers      3         2", "Local Volumes   3         0", "Build Cache")
		u.docker("system", "df", "-v").ok().wantOutput("Images space usage:", "tiny", "\ndata ", " runs\n")
	})
	u.sub("prune removes unused objects on all nodes", func(u *user) {
		for _, node := range []string{"n1", "n2", "n3"} {
			u.docker("create", "--name", "idle-"+node, "-e", "constraint:node=="+node, tiny).ok()
			u.docker("network", "create", node+"/idle-"+node).ok()
		}
		u.docker("system", "prune", "-f", "--volumes").ok().wantOutput("Deleted Containers:", "Deleted Networks:",
			"\nidle-n1\n", "\nidle-n2\n", "\nidle-n3\n", "Total reclaimed space:")
		equal(u.t, "containers", len(u.names("-a")), 2)
		equal(u.t, "networks", len(u.docker("network", "ls", "-q", "--filter", "type=custom").ok().lines()), 0)
		u.docker("image", "inspect", tiny).ok()
	})
	u.sub("commands of swarm mode fail with an explanation", func(u *user) {
		for _, args := range [][]string{
			{"service", "ls"}, {"node", "ls"}, {"stack", "ls"}, {"secret", "ls"}, {"config", "ls"}, {"service", "create", tiny}, {"node", "inspect", "self"},
			{"swarm", "ca"}, {"stack", "ps", "x"},
		} {
			r := u.docker(args...)
			if r.code != 1 || !strings.Contains(strings.ToLower(r.stderr), "this node is not") {
				u.t.Errorf("the error is not helpful:\n%s", r)
			}
		}
		u.docker("swarm", "init").wantStatus(1).wantStderr("skep manage serves its engines without a swarm")
		u.docker("swarm", "join", "--token", "x", "10.99.0.11:2377").wantStatus(1).wantStderr("skep manage serves its engines without a swarm")
	})
	u.sub("commands for a single engine fail with an explanation", func(u *user) {
		u.docker("plugin", "ls").wantStatus(1).wantStderr("plugins belong to one engine each")
		u.docker("plugin", "install", "x").wantStatus(1).wantStderr("plugins belong to one engine each")
		u.docker("plugin", "inspect", "x").wantStatus(1).wantStderr(`plugin "x" not found`)
	})
	u.sub("unknown paths and API versions are rejected as by engines", func(u *user) {
		for _, tc := range []struct {
			path   string
			status int
			want   string
		}{
			{"/nosuch", 404, `{"message":"page not found"}`},
			{"/v1.41/nosuch", 404, `{"message":"page not found"}`},
			{"/v9.99/info", 400, "client version 9.99 is too new"},
			{"/v1.10/info", 400, "client version 1.10 is too old"},
			{"/v1.24/containers/json", 200, "["},
			{"/containers/nobody/json", 404, `{"message":"No such container: nobody"}`},
		} {
			if status, body := u.call("GET", tc.path); status != tc.status || !strings.HasPrefix(body, tc.want) && !strings.Contains(body, tc.want) {
				u.t.Errorf("GET %s: status %d: %s", tc.path, status, body)
			}
		}
		if status, body := u.call("PATCH", "/info"); status != 404 {
			u.t.Errorf("PATCH /info: status %d: %s", status, body)
		}
	})
	u.sub("the CLI's management commands work", func(u *user) {
		for _, args := range [][]string{{"container", "ls"}, {"image", "ls"}, {"network", "ls"}, {"volume", "ls"}, {"system", "info"}, {"system", "df"}, {"builder", "prune", "-f"}} {
			u.docker(args...).ok()
		}
	})
}
