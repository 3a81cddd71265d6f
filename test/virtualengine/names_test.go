//go:build linux

package virtualengine

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// pathWords are names of containers and images that are also parts of the API's
// paths. They detect code that edits paths as text.
var pathWords = []string{"v1", "v1.41", "json", "containers", "create", "images", "exec", "start", "logs", "prune", "container", "archive", "n1", "attach"}

func TestNames_containersLikePathWords(t *testing.T) {
	longtest.Only(t) // the usual run has TestContainers_mayBeNamedLikePartsOfPaths
	u := newUser(t)
	// One container is renamed to each of the names in turn, because starting a
	// container is slow.
	is := u.run(tiny, "tiny", "sleep")
	for _, name := range pathWords {
		u.sub(name, func(u *user) {
			u.docker("rename", is, name).ok()
			is = name
			u.docker("exec", name, "tiny", "echo", "in "+name).ok().wantStdout("in " + name + "\n")
			equal(u.t, "name", u.inspect("{{.Name}}", name), "/"+name)
			for _, request := range []string{"GET logs?stdout=1", "GET top", "GET changes", "GET archive?path=/plain.txt", "POST pause", "POST unpause"} {
				method, path, _ := strings.Cut(request, " ")
				if status, answer := u.call(method, "/v1.41/containers/"+name+"/"+path); status >= 300 {
					u.t.Errorf("%s: %d %s", request, status, answer)
				}
			}
		})
	}
	u.docker("rm", "-f", is).ok()
	u.sub("requests for all of them in parallel", func(u *user) {
		for _, name := range pathWords {
			if status, answer := u.post("/containers/create?name="+name, fmt.Sprintf(`{"Image":%q}`, tiny)); status != 201 {
				u.t.Fatalf("create %s: %d %s", name, status, answer)
			}
		}
		sameList(u.t, "containers", sorted(u.names("-a")...), sorted(pathWords...))
		var full []string
		for _, name := range pathWords {
			full = append(full, u.nodeOf(name)+"/"+name)
		}
		for _, names := range [][]string{pathWords, full} {
			printed := strings.Join(names, "\n") + "\n"
			u.docker(append([]string{"stop", "-t", "1"}, names...)...).ok().wantStdout(printed)
			u.docker(append([]string{"wait"}, names...)...).ok().wantStdout(strings.Repeat("0\n", len(names)))
		}
		u.docker(append([]string{"rm"}, pathWords...)...).ok()
	})
}

func TestNames_imagesLikePathWords(t *testing.T) {
	longtest.Only(t) // the usual run has TestInspectAndHistory_findTheImageByAnyOfItsNames
	u := newUser(t)
	for _, name := range []string{"json:1", "v1:json", "containers:create", "a/b:1", "a/b/json:1", "images/json:v1.41", "localhost:5000/x/y:1", "get:load", "push", "history/json", "10.99.0.1:5000/json/history:get"} {
		u.sub(name, func(u *user) {
			u.docker("tag", tiny, name).ok()
			for _, what := range []string{"json", "history"} {
				if status, answer := u.call(http.MethodGet, "/v1.41/images/"+name+"/"+what); status != http.StatusOK {
					u.t.Errorf("%s: %d %s", what, status, answer)
				}
			}
			u.docker("create", "--pull", "never", name).ok()
			if r := u.docker("save", name).ok(); len(r.stdout) < 1<<20 {
				u.t.Errorf("save gave %d bytes", len(r.stdout))
			}
			tagged := name
			if at := strings.LastIndex(name, ":"); at < strings.LastIndex(name, "/") || at < 0 {
				tagged += ":latest"
			}
			u.docker("images", "--format", "{{.Repository}}:{{.Tag}}", name).ok().wantStdout(tagged + "\n")
			u.docker("rmi", name).ok().wantStdout("Untagged: " + tagged + "\n")
			u.docker("image", "inspect", name).wantStatus(1).wantStderr("No such image: " + name)
		})
	}
}

func TestNames_precedence(t *testing.T) {
	u := newUser(t)
	id := u.output("create", "--name", "first", tiny)
	u.sub("a name takes precedence over an ID prefix", func(u *user) {
		u.docker("create", "--name", id[:6], tiny).ok()
		equal(u.t, "name", u.inspect("{{.Name}}", id[:6]), "/"+id[:6])
		equal(u.t, "ID", u.inspect("{{.Id}}", id[:12]), id)
	})
	u.sub("two containers of the same name, created on the engines, are told apart by their node", func(u *user) {
		ids := map[string]string{}
		for _, node := range []string{"n1", "n2"} {
			ids[node] = u.onEngine(node).run("--name", "twin", tiny, "tiny", "sleep")
		}
		u.eventually(eventTime, func() error {
			if got := u.names("--filter", "name=twin"); len(got) != 2 {
				return fmt.Errorf("docker ps shows %q", got)
			}
			return nil
		})
		u.docker("inspect", "--type", "container", "twin").wantStatus(1).wantStderr("n1/twin", "n2/twin")
		u.docker("stop", "twin").wantStatus(1).wantStderr("ambiguous")
		for node, id := range ids {
			equal(u.t, "ID", u.inspect("{{.Id}}", node+"/twin"), id)
			u.docker("exec", node+"/twin", "tiny", "id").ok().wantOutput("host=" + id[:12])
		}
		u.docker("rename", "n2/twin", "other").ok()
		equal(u.t, "ID", u.inspect("{{.Id}}", "twin"), ids["n1"])
	})
	u.sub("a name can be reused on all nodes once its container is removed", func(u *user) {
		for _, node := range []string{"n1", "n2", "n3"} {
			u.docker("create", "--name", "again", "-e", "constraint:node=="+node, tiny).ok()
			u.docker("rm", "-f", "again").ok()
		}
	})
	u.sub("concurrent creates do not get the same name", func(u *user) {
		var all []*runningCommand
		for range 6 {
			all = append(all, u.start("create", "--name", "only-one", tiny))
		}
		won := 0
		for _, b := range all {
			if r := b.wait(); r.code == 0 {
				won++
			} else {
				r.wantStderr("Conflict.", "only-one")
			}
		}
		equal(u.t, "containers made", won, 1)
	})
}
