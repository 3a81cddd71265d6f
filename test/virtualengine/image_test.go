//go:build linux

package virtualengine

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// nodesWith returns the nodes whose engines have the image.
func (u *user) nodesWith(image string) []string {
	u.t.Helper()
	var nodes []string
	for _, m := range u.testEnv.lab.Machines() {
		if labtest.Get(m.Host(), "/images/"+image+"/json", nil) == nil {
			nodes = append(nodes, m.Name)
		}
	}
	return nodes
}

// buildContext returns a directory with the Dockerfile, a text, and the program
// tiny if the Dockerfile copies it.
func (u *user) buildContext(dockerfile string) string {
	u.t.Helper()
	dir := u.t.TempDir()
	var err error
	if strings.Contains(dockerfile, "COPY tiny ") {
		err = os.Link(u.testEnv.Tiny, filepath.Join(dir, "tiny"))
	}
	err = errors.Join(err,
		os.WriteFile(filepath.Join(dir, "text"), []byte("in the context\n"), 0o644),
		os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o644))
	if err != nil {
		u.t.Fatal(err)
	}
	return dir
}

func TestImage_build(t *testing.T) {
	u := newUser(t)
	dir := u.buildContext(`FROM scratch
ARG WHO=nobody
COPY tiny /bin/tiny
COPY text /text
ENV PATH=/bin WHO=$WHO
LABEL kind=built
RUN ["tiny", "write", "/ran", "by the build"]
CMD ["tiny", "cat", "/text", "/ran"]
`)
	u.sub("builds from scratch on one node, and the image can be run at once", func(u *user) {
		u.docker("build", "-t", "built:1", dir).ok().wantOutput("Step 1/8 : FROM scratch", "Successfully built ", "Successfully tagged built:1")
		equal(u.t, "nodes", len(u.nodesWith("built:1")), 1)
		u.docker("run", "--rm", "built:1").ok().wantStdout("in the context\nby the build\n")
	})
	u.sub("-q prints the ID", func(u *user) {
		id := u.output("build", "-q", "-t", "built:1", dir)
		equal(u.t, "ID", u.output("image", "inspect", "-f", "{{.Id}}", "built:1"), id)
	})
	u.sub("uses the cache of an earlier build", func(u *user) {
		u.docker("build", dir).ok().wantOutput(" ---> Using cache")
	})
	u.sub("is placed by constraints in build arguments, which are not kept in the image", func(u *user) {
		u.docker("build", "-t", "built:2", "--build-arg", "constraint:rack==c", "--build-arg", "WHO=me", "--no-cache", dir).ok()
		sameList(u.t, "nodes", u.nodesWith("built:2"), []string{"n3"})
		equal(u.t, "environment", u.output("image", "inspect", "-f", "{{.Config.Env}}", "built:2"), "[PATH=/bin WHO=me]")
		if history := u.output("history", "--no-trunc", "built:2"); strings.Contains(history, "constraint") {
			u.t.Errorf("the image history contains the constraint:\n%s", history)
		}
		u.docker("build", "--build-arg", "constraint:rack==z", dir).wantStatus(1).wantStderr(noNodeError, "[rack==z]")
		u.docker("build", "--build-arg", "constraint:node==/(/", dir).wantStatus(1).wantStderr("constraint: ")
	})
	u.sub("builds from an image that exists only in the cluster", func(u *user) {
		dir := u.buildContext("FROM built:2\nRUN [\"tiny\", \"touch\", \"/second\"]\n")
		u.docker("build", "-t", "second:1", "--build-arg", "affinity:image==built:2", dir).ok()
		u.docker("run", "--rm", "second:1", "tiny", "list", "/").ok().wantOutput("second\n")
	})
	u.sub("builds from a Dockerfile on standard input", func(u *user) {
		u.withInput("FROM tiny:1\nLABEL piped=yes\n").docker("build", "-t", "piped:1", "-").ok()
		equal(u.t, "label", u.output("image", "inspect", "-f", "{{.Config.Labels.piped}}", "piped:1"), "yes")
	})
	u.sub("a failed build reports the failed step", func(u *user) {
		u.docker("build", u.buildContext("FROM tiny:1\nRUN [\"tiny\", \"exit\", \"3\"]\n")).wantStatus(3).
			wantStderr("The command 'tiny exit 3' returned a non-zero code: 3")
		u.docker("build", u.buildContext("FROM tiny:1\nCOPY nothing /\n")).wantStatus(1).wantStderr("nothing")
		u.docker("build", u.buildContext("FROM\n")).wantStatus(1).wantStderr("FROM requires either one or three arguments")
		u.docker("build", u.buildContext("NOSUCH x\n")).wantStatus(1).wantStderr("NOSUCH")
	})
	u.sub("uses the classic builder by default", func(u *user) {
		r := u.withEnv("DOCKER_BUILDKIT=").docker("build", dir)
		if r.code != 0 && !strings.Contains(r.stderr, "buildx") {
			u.t.Errorf("%s", r)
		}
	})
}

func TestImage_list(t *testing.T) {
	u := newUser(t)
	id := u.output("image", "inspect", "-f", "{{.Id}}", tiny)
	u.docker("tag", tiny, "reg.example:5000/team/app:v1").ok()
	u.docker("build", "-q", "-t", "young:1", "--label", "tier=web", "--build-arg", "constraint:node==n1", u.buildContext("FROM tiny:1\nENV A=1\n")).ok()
	u.docker("build", "-q", "--label", "nameless=yes", "--build-arg", "constraint:node==n2", u.buildContext("FROM tiny:1\nENV B=2\n")).ok()
	list := func(u *user, args ...string) []string {
		u.t.Helper()
		return u.docker(append([]string{"images", "--format", "{{.Repository}}:{{.Tag}}"}, args...)...).ok().lines()
	}
	all := []string{"<none>:<none>", "young:1", "reg.example:5000/team/app:v1", "tiny:1"}
	u.sub("shows each image once, with all its names", func(u *user) {
		sameList(u.t, "docker images", sorted(list(u)...), sorted(all...))
		equal(u.t, "docker images -q", len(u.docker("images", "-q").ok().lines()), 4)
		equal(u.t, "docker images -q --no-trunc tiny", u.output("images", "-q", "--no-trunc", "tiny"), id)
		u.docker("images").ok().wantOutput("REPOSITORY", "TAG", "IMAGE ID", "tiny ", id[len("sha256:"):][:12])
	})
	for _, tc := range []struct {
		args string
		want []string
	}{
		{"tiny", []string{"tiny:1"}},
		{"tiny:1", []string{"tiny:1"}},
		{"tiny:2", nil},
		{"young:*", []string{"young:1"}},
		{"reg.example:5000/team/app", []string{"reg.example:5000/team/app:v1"}},
		{"--filter reference=*/*/app", []string{"reg.example:5000/team/app:v1"}},
		{"--filter reference=t*:1", []string{"tiny:1"}},
		{"--filter label=tier", []string{"young:1"}},
		{"--filter label=tier=web", []string{"young:1"}},
		{"--filter label=tier=db", nil},
		{"--filter dangling=true", []string{"<none>:<none>"}},
		{"--filter dangling=false --filter label=tier", []string{"young:1"}},
		{"--filter before=young:1", []string{"reg.example:5000/team/app:v1", "tiny:1"}},
		{"--filter since=tiny:1 --filter dangling=false", []string{"young:1"}},
		{"--filter node=n1", []string{"reg.example:5000/team/app:v1", "tiny:1", "young:1"}},
		{"--filter node=n3", []string{"reg.example:5000/team/app:v1", "tiny:1"}},
	} {
		u.sub("docker images "+tc.args, func(u *user) {
			sameList(u.t, "images", sorted(list(u, strings.Fields(tc.args)...)...), tc.want)
		})
	}
	u.sub("invalid filters are rejected", func(u *user) {
		u.docker("images", "--filter", "nosuch=1").wantStatus(1).wantStderr("nosuch")
		u.docker("images", "--filter", "dangling=odd").wantStatus(1).wantStderr("dangling")
		u.docker("images", "--filter", "before=nosuch").wantStatus(1).wantStderr("nosuch")
	})
	u.sub("inspect and history", func(u *user) {
		equal(u.t, "ID", u.output("inspect", "-f", "{{.Id}}", tiny), id)
		equal(u.t, "ID", u.output("image", "inspect", "-f", "{{.Id}}", id[len("sha256:"):][:12]), id)
		equal(u.t, "ID", u.output("image", "inspect", "-f", "{{.Id}}", id), id)
		u.docker("history", "young:1").ok().wantOutput("IMAGE", "ENV A=1")
		u.docker("history", "-q", "--no-trunc", "young:1").ok().wantOutput(id)
		u.docker("image", "inspect", "nosuch").wantStatus(1).wantStdout("[]\n").wantStderr("No such image: nosuch")
		u.docker("history", "nosuch").wantStatus(1).wantStderr("No such image: nosuch")
	})
	u.sub("prune removes untagged images on all nodes", func(u *user) {
		u.docker("image", "prune", "-f").ok().wantOutput("Deleted Images:", "deleted: sha256:", "Total reclaimed space: ")
		sameList(u.t, "docker images", sorted(list(u)...), sorted(all[1:]...))
		u.docker("image", "prune", "-f").ok().wantStdout("Total reclaimed space: 0B\n")
		u.docker("image", "prune", "-af", "--filter", "label=tier=web").ok().wantOutput("untagged: young:1")
		sameList(u.t, "docker images", sorted(list(u)...), sorted(all[2:]...))
	})
}

func TestImage_tagAndRemove(t *testing.T) {
	u := newUser(t)
	u.sub("tag names it on every node that has it", func(u *user) {
		u.docker("tag", tiny, "named:1").ok().wantStdout("")
		sameList(u.t, "nodes", u.nodesWith("named:1"), []string{"n1", "n2", "n3"})
		u.docker("tag", "nosuch:1", "x").wantStatus(1).wantStderr("No such image: nosuch:1")
		u.docker("tag", tiny, "BAD").wantStatus(1)
	})
	u.sub("rmi removes the tag on all nodes, and the image with its last tag", func(u *user) {
		u.docker("rmi", "named:1").ok().wantStdout("Untagged: named:1\n")
		sameList(u.t, "nodes", u.nodesWith("named:1"), nil)
		u.docker("rmi", "named:1").wantStatus(1).wantStderr("No such image: named:1")
		u.docker("build", "-q", "-t", "one:1", u.buildContext("FROM tiny:1\nENV ONE=1\n")).ok()
		id := u.output("image", "inspect", "-f", "{{.Id}}", "one:1")
		u.docker("rmi", "one:1").ok().wantStdout("Untagged: one:1\nDeleted: " + id + "\n")
	})
	u.sub("rmi of an image in use fails, and changes no node", func(u *user) {
		u.docker("tag", tiny, "used:1").ok()
		u.docker("build", "-q", "-t", "mine:1", u.buildContext("FROM tiny:1\nENV MINE=1\n")).ok()
		u.docker("create", "--name", "user", "mine:1").ok()
		u.docker("rmi", "mine:1").wantStatus(1).wantStderr("conflict: unable to ", "is using its referenced image")
		u.docker("image", "inspect", "mine:1").ok()
		id := u.output("image", "inspect", "-f", "{{.Id}}", tiny)
		u.docker("rmi", id).wantStatus(1).wantStderr("must be forced")
		sameList(u.t, "nodes", u.nodesWith("used:1"), []string{"n1", "n2", "n3"})
	})
}

func TestJourney_saveLoadAndImportImages(t *testing.T) {
	u := newUser(t)
	dir := u.t.TempDir()
	u.docker("build", "-q", "-t", "here:1", "--build-arg", "constraint:node==n2", u.buildContext("FROM tiny:1\nRUN [\"tiny\",\"write\",\"/here\",\"only\"]\n")).ok()
	id := u.output("image", "inspect", "-f", "{{.Id}}", "here:1")
	u.sub("save | load brings an image to all nodes", func(u *user) {
		sameList(u.t, "nodes", u.nodesWith("here:1"), []string{"n2"})
		path := filepath.Join(dir, "here.tar")
		u.docker("save", "-o", path, "here:1").ok()
		u.docker("load", "-i", path).ok().wantOutput("Loaded image: here:1")
		sameList(u.t, "nodes", u.nodesWith("here:1"), []string{"n1", "n2", "n3"})
		u.docker("run", "--rm", "-e", "constraint:node==n3", "here:1", "tiny", "cat", "/here").ok().wantStdout("only\n")
		u.docker("rmi", "here:1").ok()
		saved, err := os.ReadFile(path)
		if err != nil {
			u.t.Fatal(err)
		}
		u.withInput(string(saved)).docker("load", "-q").ok().wantOutput("Loaded image: here:1")
		equal(u.t, "ID", u.output("image", "inspect", "-f", "{{.Id}}", "here:1"), id)
	})
	u.sub("save of several images is one archive", func(u *user) {
		path := filepath.Join(dir, "both.tar")
		u.docker("save", "-o", path, "here:1", tiny).ok()
		manifest := readTarFile(u.t, path, "manifest.json")
		if !strings.Contains(manifest, `"here:1"`) || !strings.Contains(manifest, `"tiny:1"`) {
			u.t.Errorf("the manifest is %s", manifest)
		}
		u.docker("save", "-o", path, "here:1", "nosuch:1").wantStatus(1).wantStderr("nosuch:1")
	})
	u.sub("load of an invalid archive fails with a clear error", func(u *user) {
		r := u.withInput("this is no tar").docker("load")
		if r.code == 0 || len(r.stderr) < 10 {
			u.t.Errorf("%s", r)
		}
		u.docker("ps").ok()
	})
	u.sub("import creates the same image on all nodes", func(u *user) {
		u.docker("create", "--name", "source", "here:1").ok()
		path := filepath.Join(dir, "fs.tar")
		u.docker("export", "-o", path, "source").ok()
		r := u.docker("import", "-m", "imported", "-c", "ENV PATH=/bin", path, "flat:1").ok()
		id := regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(r.stdout)
		sameList(u.t, "nodes", u.nodesWith("flat:1"), []string{"n1", "n2", "n3"})
		for _, node := range []string{"n1", "n2", "n3"} {
			equal(u.t, "ID on "+node, u.onEngine(node).output("image", "inspect", "-f", "{{.Id}}", "flat:1"), id)
		}
		u.docker("run", "--rm", "flat:1", "tiny", "cat", "/here").ok().wantStdout("only\n")
		fs, err := os.ReadFile(path)
		if err != nil {
			u.t.Fatal(err)
		}
		u.withInput(string(fs)).docker("import", "-", "piped:1").ok()
		u.docker("image", "inspect", "piped:1").ok()
	})
	u.sub("a container is placed on a node that has its image, if no registry has it", func(u *user) {
		u.docker("build", "-q", "-t", "rare:1", "--build-arg", "constraint:node==n3", u.buildContext("FROM tiny:1\nENV RARE=1\n")).ok()
		for range 3 {
			equal(u.t, "node", u.nodeOf(u.output("create", "rare:1")), "n3")
		}
	})
	u.sub("the image is copied, without its tag, to a container that must run elsewhere", func(u *user) {
		equal(u.t, "node", u.nodeOf(u.output("create", "-e", "constraint:node==n1", "rare:1")), "n1")
		sameList(u.t, "nodes", u.nodesWith("rare:1"), []string{"n3"})
		u.docker("run", "-d", "-e", "constraint:node==n9", "rare:1").wantStatus(125).wantStderr(noNodeError)
	})
}

func readTarFile(t *testing.T, path, name string) string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for r := tar.NewReader(f); ; {
		header, err := r.Next()
		if err != nil {
			t.Fatalf("%s in %s: %v", name, path, err)
		}
		if header.Name == name {
			data, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			return string(data)
		}
	}
}

// The lab has no access to the Internet: commands that need it must fail with a
// clear error.
func TestImage_withoutARegistry(t *testing.T) {
	u := newUser(t)
	u.sub("pull fails with the engines' reason", func(u *user) {
		r := u.docker("pull", "10.99.0.1:5001/nothing:1").wantStatus(1)
		if !strings.Contains(r.stderr, "10.99.0.1:5001") {
			u.t.Errorf("%s", r)
		}
	})
	u.sub("run of an unknown image fails as with one engine", func(u *user) {
		u.docker("run", "10.99.0.1:5001/nothing:1").wantStatus(125).wantStderr("Unable to find image '10.99.0.1:5001/nothing:1' locally", "10.99.0.1:5001")
		u.docker("run", "--pull", "never", "nothing:1").wantStatus(125).wantStderr("No such image: nothing:1")
		u.docker("create", "--pull", "never", "nothing:1").wantStatus(1).wantStderr("No such image: nothing:1")
	})
	u.sub("push fails with the engine's reason", func(u *user) {
		u.docker("tag", tiny, "10.99.0.1:5001/mine:1").ok()
		u.docker("push", "10.99.0.1:5001/mine:1").wantStatus(1).wantStderr("10.99.0.1:5001")
		u.docker("push", "nosuch:1").wantStatus(1).wantStderr("nosuch")
	})
	u.sub("login and search fail with the engine's reason", func(u *user) {
		u.docker("login", "-u", "me", "-p", "secret", "10.99.0.1:5001").wantStatus(1).wantStderr("10.99.0.1:5001")
		u.docker("search", "10.99.0.1:5001/x").wantStatus(1)
	})
}

// startRegistry serves an empty registry at registryHost until the test ends.
func (u *user) startRegistry() {
	u.t.Helper()
	cmd := u.testEnv.lab.Command(u.t.Context(), lab.Hub, u.testEnv.Registry, registryHost)
	if err := cmd.Start(); err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

func TestImage_registry(t *testing.T) {
	u := newUser(t)
	u.startRegistry()
	image := registryHost + "/team/app:1"
	u.docker("build", "-q", "-t", image, "--build-arg", "constraint:node==n2", u.buildContext("FROM tiny:1\nRUN [\"tiny\",\"write\",\"/app\",\"version 1\"]\n")).ok()
	id := u.output("image", "inspect", "-f", "{{.Id}}", image)
	var digest string
	u.sub("push sends it from the node that has it", func(u *user) {
		var r result
		u.eventually(commandTimeout, func() error { // until the registry is listening
			if r = u.docker("push", image); r.code != 0 {
				return errors.New(r.String())
			}
			return nil
		})
		digest = regexp.MustCompile(`1: digest: (sha256:[0-9a-f]{64})`).FindStringSubmatch(r.wantOutput("The push refers to repository [" + registryHost + "/team/app]").stdout)[1]
		equal(u.t, "digest", u.output("image", "inspect", "-f", "{{index .RepoDigests 0}}", image), registryHost+"/team/app@"+digest)
	})
	u.sub("push --all-tags sends the tags of all nodes", func(u *user) {
		const repository = registryHost + "/team/spread"
		for _, node := range []string{"n1", "n3"} {
			u.onEngine(node).docker("tag", tiny, repository+":"+node).ok()
		}
		u.eventually(commandTimeout, func() error {
			if tags := strings.Fields(u.output("images", "--format", "{{.Tag}}", repository)); len(tags) != 2 {
				return fmt.Errorf("docker images shows the tags %v", tags)
			}
			return nil
		})
		u.docker("push", "--all-tags", repository).ok().wantOutput("n1: digest: ", "n3: digest: ")
		u.docker("rmi", repository+":n1", repository+":n3").ok()
	})
	u.sub("pull brings it to all nodes, with a line for each", func(u *user) {
		u.docker("rmi", image).ok()
		r := u.docker("pull", image).ok().wantOutput("n1: ", "n2: ", "n3: ")
		for _, node := range []string{"n1", "n2", "n3"} {
			equal(u.t, "ID on "+node, u.onEngine(node).output("image", "inspect", "-f", "{{.Id}}", image), id)
		}
		if !strings.HasSuffix(strings.TrimSpace(r.stdout), image) {
			u.t.Errorf("the last line is not the image's name\n%s", r)
		}
		u.docker("pull", "-q", image).ok().wantStdout(image + "\n")
		u.docker("pull", "-q", registryHost+"/team/app@"+digest).ok()
		if r := u.docker("pull", registryHost+"/team/app:2").wantStatus(1); !regexp.MustCompile("manifest unknown|not found").MatchString(r.stderr) {
			u.t.Errorf("%s", r)
		}
	})
	u.sub("run pulls it on the chosen node only", func(u *user) {
		u.docker("rmi", image).ok()
		u.docker("run", "--rm", "-e", "constraint:node==n3", image, "tiny", "cat", "/app").ok().wantStdout("version 1\n")
		sameList(u.t, "nodes", u.nodesWith(image), []string{"n3"})
		u.docker("run", "--rm", "-e", "constraint:node==n1", image, "tiny", "cat", "/app").ok().wantStdout("version 1\n")
		sameList(u.t, "nodes", u.nodesWith(image), []string{"n1", "n3"})
		u.docker("run", "--rm", "--pull", "always", "-e", "constraint:node==n2", image, "tiny", "cat", "/app").ok().wantOutput("version 1\n")
	})
	u.sub("run by digest", func(u *user) {
		u.docker("run", "--rm", registryHost+"/team/app@"+digest, "tiny", "cat", "/app").ok().wantStdout("version 1\n")
	})
	u.sub("concurrent runs pull it once per node", func(u *user) {
		u.docker("rmi", image, registryHost+"/team/app@"+digest)
		var all []*runningCommand
		for i := range 6 {
			all = append(all, u.start("run", "--rm", "--network", "none", "-e", fmt.Sprint("constraint:node==n", i%3+1), image, "tiny", "cat", "/app"))
		}
		for _, b := range all {
			b.wait().ok().wantOutput("version 1\n")
		}
	})
	u.sub("build pulls the base image", func(u *user) {
		u.docker("rmi", "-f", image)
		u.docker("build", "-t", "from-registry:1", u.buildContext("FROM "+image+"\nENV A=1\n")).ok()
		u.docker("run", "--rm", "from-registry:1", "tiny", "cat", "/app").ok().wantStdout("version 1\n")
	})
	u.sub("manifest inspect asks the registry through an engine", func(u *user) {
		u.docker("buildx", "version") // it may be missing
		status, body := u.call("GET", "/distribution/"+image+"/json")
		if status != 200 || !strings.Contains(body, digest) {
			u.t.Errorf("status %d: %s", status, body)
		}
	})
	u.sub("pull while an engine is down updates the others", func(u *user) {
		u.docker("rmi", "-f", image)
		u.do((*lab.Lab).Stop, "n2")
		u.eventually(detectionTimeout, func() error {
			if s := u.engine("n2").rows["Status"]; s == "Healthy" {
				return errors.New("n2 is healthy")
			}
			return nil
		})
		u.docker("pull", image).ok()
		u.do((*lab.Lab).Start, "n2")
		if nodes := u.nodesWith(image); !slices.Contains(nodes, "n1") || !slices.Contains(nodes, "n3") {
			u.t.Errorf("the image is on %q", nodes)
		}
	})
}

// A node that hangs accepts connections and does not answer. The manager detects
// this while the other nodes are working.
func TestImage_whileANodeHangs(t *testing.T) {
	longtest.Only(t) // the usual run has TestLoad_reportsAFailedEngine
	u := newUser(t)
	path := filepath.Join(u.t.TempDir(), "tiny.tar")
	u.docker("tag", tiny, "spread:1").ok()
	u.docker("save", "-o", path, "spread:1").ok()
	u.docker("rmi", "spread:1").ok()
	hung := func(u *user, args ...string) {
		u.t.Helper()
		u.do((*lab.Lab).Pause, "n2")
		mend := func() { u.do((*lab.Lab).Unpause, "n2") }
		r := func() result {
			defer mend()
			return u.docker(args...)
		}()
		r.wantStatus(1).wantStderr("n2").wantWithin(2 * detectionTimeout)
		u.eventually(detectionTimeout, func() error {
			if s := u.engine("n2").rows["Status"]; s != "Healthy" {
				return fmt.Errorf("n2 is %s", s)
			}
			return nil
		})
	}
	u.sub("load updates the other engines, and names the failed one", func(u *user) {
		hung(u, "load", "-i", path)
		if nodes := u.nodesWith("spread:1"); !slices.Contains(nodes, "n1") || !slices.Contains(nodes, "n3") {
			u.t.Errorf("the image is on %q", nodes)
		}
	})
	u.sub("tag and rmi change the other engines, and name the failed one", func(u *user) {
		u.docker("load", "-i", path).ok()
		hung(u, "tag", "spread:1", "spread:2")
		if nodes := u.nodesWith("spread:2"); !slices.Contains(nodes, "n1") || !slices.Contains(nodes, "n3") {
			u.t.Errorf("spread:2 is on %q", nodes)
		}
		hung(u, "rmi", "spread:1")
		if nodes := u.nodesWith("spread:1"); slices.Contains(nodes, "n1") || slices.Contains(nodes, "n3") {
			u.t.Errorf("spread:1 is still on %q", nodes)
		}
	})
}
