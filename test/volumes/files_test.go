//go:build linux

package volumes_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// send returns the status and the body of the response of a node's daemon.
func (n *node) send(t *testing.T, method, path string, body io.Reader) string {
	t.Helper()
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", strings.TrimPrefix(n.DaemonHost, "unix://"))
	}
	r, err := http.NewRequestWithContext(t.Context(), method, "http://skep"+path, body)
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: waitTimeout}
	defer client.CloseIdleConnections()
	resp, err := client.Do(r)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

// project returns an archive that supplies a note, and a file that is larger than the buffers on its way.
func project(t *testing.T, text string) io.Reader {
	t.Helper()
	var archive bytes.Buffer
	w, supplied := tar.NewWriter(&archive), map[string]string{volumestatus.SuppliedRecord: "1"}
	must(t, w.WriteHeader(&tar.Header{Name: "./", Mode: 0o755}))
	for name, content := range map[string]string{"note": text, "large": strings.Repeat("x", 16<<20)} {
		must(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content)), PAXRecords: supplied}))
		_, err := io.WriteString(w, content)
		must(t, err)
	}
	must(t, w.Close())
	return &archive
}

func TestFiles_reachTheHomeThroughAnyManager(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "manager")
	s.Manager = s.n2.Node
	put := func(t *testing.T, volume string, to *node, archive io.Reader, want ...string) {
		t.Helper()
		var found struct{ ID string }
		must(t, labtest.Get(s.n2.DaemonHost, "/nodes/"+to.Name, &found))
		path := volumestatus.Path + "/" + volume + "/files?stack=shop&node=" + found.ID
		must(t, contains(s.n2.send(t, http.MethodPut, path, archive), want...))
	}
	find := func(t *testing.T, names ...string) string {
		t.Helper()
		list, err := json.Marshal(names)
		must(t, err)
		return s.n2.send(t, http.MethodPost, volumestatus.FindPath, bytes.NewReader(list))
	}
	awaitAnswers := func() {
		eventually(t, func() error { return contains(find(t, "/"), `"n1"},"Exists`, `"n2"},"Exists`, `"n3"},"Exists`) })
	}
	awaitAnswers()

	step(t, "a new volume gets all files or none, and a home", func(t *testing.T) {
		put(t, "src", s.n1, io.LimitReader(project(t, "cut"), 1<<20), "unexpected EOF")
		put(t, "src", s.n3, project(t, "one"), `"n3"`, `"Filled":true`)
		s.waitForCopies(t, "src", "n3 current")
		must(t, contains(find(t, "src"), `"n1"},"Exists":false`, `"n3"},"Exists":true`))
		must(t, contains(s.DockerAt(t, s.n3.Host(), "volume", "inspect", "src"), `namespace": "shop"`))
		s.create(t, "web", "src")
		s.wantNote(t, "web.1", "one")
	})
	step(t, "files follow a move, until a container changes them", func(t *testing.T) {
		s.retrySkepVolume(t, "move", "src", "n2")
		s.wantOn(t, "web.1", s.n2)
		put(t, "src", s.n1, project(t, "two"), `"n2"`, `"Filled":false}`)
		s.wantNote(t, "web.1", "two")
		s.Docker(t, "exec", "web.1", "tiny", "write", "/data/note", note)
		put(t, "src", s.n1, project(t, "three"), `"Kept":["note"]`)
		s.wantNote(t, "web.1", note)
	})
	step(t, "other data is never replaced", func(t *testing.T) {
		s.fill(t, s.n1, "found", note)
		put(t, "found", s.n2, project(t, "one"), `"n1"`, `"Kept":["note"]`)
		s.skepVolume(t, "give-up", "--yes", "found")
		put(t, "found", s.n1, project(t, "one"), "409", "n1 has an older copy")
		put(t, "found", s.n3, project(t, "one"), `"Filled":true`)
		s.waitForCopies(t, "found", "n3 current", "n1 given-up")
		s.fill(t, s.n1, "twice", note)
		s.fill(t, s.n2, "twice", note)
		put(t, "twice", s.n3, project(t, "one"), "409", "skep volume use twice")
		s.DockerAt(t, s.n2.Host(), "volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "memory")
		put(t, "memory", s.n2, project(t, "one"), "409", "on node n2", "that the engine mounts")
	})
	step(t, "a directory is created, but not in place of its home", func(t *testing.T) {
		dir := t.TempDir() + "/new/data"
		spec := `{"Name":"dir","Labels":{"skep.volume-policy":"wait"},"TaskTemplate":{
			"Placement":{"Constraints":["node.hostname==n1"]},"ContainerSpec":{"Image":%q,"Args":["tiny","sleep"],
			"Mounts":[{"Type":"bind","Source":%q,"Target":"/data","BindOptions":{"CreateMountpoint":true}}]}}}`
		body := strings.NewReader(fmt.Sprintf(spec, image, dir))
		must(t, contains(s.n2.send(t, http.MethodPost, "/services/create", body), "201"))
		s.wantNote(t, "dir.1", "")
		s.waitForCopies(t, dir, "n1 current")
		eventually(t, func() error { // a move checks its target only once the record has the token
			out, _ := s.trySkepVolume("move", dir, "n2")
			return contains(out, "does not meet the constraints")
		})
		must(t, os.Remove(dir))
		s.wantRefusedUpdate(t, "dir", dir)
		s.update(t, "dir", "--replicas", "0")
		eventually(t, func() error { return contains(s.skepVolume(t, "ls"), "give-up "+dir) })
		if _, err := os.Stat(dir); err == nil {
			t.Error("the directory was created again")
		}
	})
	step(t, "a subpath is mounted or refused", func(t *testing.T) {
		spec := `{"Name":"part","TaskTemplate":{"ContainerSpec":{"Image":%q,"Args":["tiny","sleep"],
			"Mounts":[{"Type":"volume","Source":"src","Target":"/data/note","VolumeOptions":{"Subpath":"note"}}]}}}`
		body := strings.NewReader(fmt.Sprintf(spec, image))
		must(t, contains(s.n2.send(t, http.MethodPost, "/services/create", body), "201"))
		if s.DockerAt(t, s.n2.Host(), "version", "-f", "{{.Server.APIVersion}}") >= "1.45" {
			s.wantNote(t, "part.1", note)
			return
		}
		eventually(t, func() error { return contains(s.Docker(t, "service", "ps", "--no-trunc", "part"), "Engine 26") })
	})
	step(t, "a home that is down or only lets managers read is refused", func(t *testing.T) {
		s.n3.Daemon.Stop(t)
		s.waitForNode(t, s.n3, "down")
		must(t, contains(find(t, "/"), "node n3 is down", `"n1"},"Exists":true`))
		put(t, "found", s.n2, project(t, "two"), "409", "node n3 is down")
		s.n3.Daemon.Args = append(s.n3.Daemon.Args, "--engine-api", "read")
		s.startDaemon(t, s.n3)
		awaitAnswers()
		put(t, "found", s.n2, project(t, "two"), "409", "--engine-api full")
	})
}
