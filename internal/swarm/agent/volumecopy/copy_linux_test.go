package volumecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve serves h in memory until the test ends.
func serve(t *testing.T, h http.Handler) func(context.Context) (net.Conn, error) {
	pipe, server := rpc.NewPipe(), &http.Server{Handler: h}
	go func() { _ = server.Serve(pipe) }()
	t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Second) // package http lingers on connections with unread requests
	})
	return pipe.Dial
}

func mountMemory(t *testing.T, dir string) {
	t.Helper()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skipf("this test needs root: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // it may have gone with its parent
}

// machine is a node with an engine. Only its volume "data" has labels and options.
type machine struct {
	Node
	t      *testing.T
	root   string
	server *Server
	stop   context.CancelFunc // of the server

	mu              sync.Mutex
	labels, options map[string]string
	security        []string
	// containers answers the next requests for running containers with these names; "" is none.
	containers []string
}

func newMachine(t *testing.T, name string) *machine {
	root := t.TempDir()
	mountMemory(t, root)
	return machineIn(t, name, root)
}

func machineIn(t *testing.T, name, root string) *machine {
	m := &machine{Node: Node{Name: name}, t: t, root: root}
	must(t, os.MkdirAll(m.root+"/volumes", 0o700))
	m.startDaemon()
	return m
}

func (m *machine) startDaemon() {
	dial := serve(m.t, m)
	dialEngine := func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	runDir := m.t.TempDir()
	containers, err := freezer.New(runDir + "/frozen.json")
	must(m.t, err)
	server, err := NewServer(Config{
		Address: "unix:///engine", Dial: dialEngine, Writable: true, Freezer: containers, RunDir: runDir,
		Logger: slog.New(slog.DiscardHandler),
	})
	must(m.t, err)
	if !server.CanCopy() {
		m.t.Skip(server.unreadable)
	}
	server.machine.Dial = dialThisProcess
	if m.stop != nil {
		m.stop()
	}
	ctx, stop := context.WithCancel(m.t.Context())
	m.Dial, m.server, m.stop = serve(m.t, server), server, stop
	go server.Run(ctx)
	synctest.Wait()
}

// dialThisProcess returns a real socket, from which a server learns that its engine has the same mounts.
func dialThisProcess(context.Context) (net.Conn, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(ends[1])
	near := os.NewFile(uintptr(ends[0]), "engine")
	defer near.Close()
	return net.FileConn(near)
}

func (m *machine) dataDir() string { return m.root + "/volumes/data/_data" }

func (m *machine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var answer any
	if name, isOlder := strings.CutPrefix(r.URL.Path, "/volumes/data.older-"); isOlder {
		m.describeOlder(w, r, "data.older-"+name)
		return
	}
	switch r.URL.Path {
	case "/info":
		answer = map[string]any{"ID": m.Name, "DockerRootDir": m.root, "SecurityOptions": m.security}
	case "/volumes/create":
		var body struct {
			Name   string
			Labels map[string]string
		}
		must(m.t, json.NewDecoder(r.Body).Decode(&body))
		must(m.t, os.MkdirAll(m.dirOf(body.Name), 0o755))
		if body.Name == "data" {
			m.labels = body.Labels
		}
	case "/volumes/data":
		if _, err := os.Lstat(m.dataDir()); err != nil {
			http.NotFound(w, r)
			return
		}
		if r.Method == http.MethodDelete {
			must(m.t, os.RemoveAll(filepath.Dir(m.dataDir())))
		}
		answer = map[string]any{"Driver": "local", "Mountpoint": m.dataDir(), "Labels": m.labels, "Options": m.options}
	case "/containers/json":
		if len(m.containers) > 0 && m.containers[0] != "" {
			mounts := []any{map[string]any{"Name": "data", "RW": true}}
			answer = []any{map[string]any{"Id": m.containers[0], "Mounts": mounts, "Names": []string{"/" + m.containers[0]}}}
		}
		m.containers = m.containers[min(1, len(m.containers)):]
	case "/containers/exited/json":
		answer = map[string]any{"State": map[string]any{"Status": "exited"}}
	default:
		answer = map[string]any{"State": map[string]any{"Status": "running", "Running": true}}
	}
	_ = dockerapi.WriteJSON(w, http.StatusOK, answer)
}

func (m *machine) dirOf(volume string) string { return m.root + "/volumes/" + volume + "/_data" }

func (m *machine) describeOlder(w http.ResponseWriter, r *http.Request, name string) {
	if !exists(m.dirOf(name)) {
		http.NotFound(w, r)
		return
	}
	_ = dockerapi.WriteJSON(w, http.StatusOK, map[string]any{"Driver": "local", "Mountpoint": m.dirOf(name)})
}

func (m *machine) write(content string) {
	must(m.t, os.MkdirAll(m.dataDir(), 0o755))
	must(m.t, os.WriteFile(m.dataDir()+"/file", []byte(content), 0o644))
}

func (m *machine) wantContent(want string) {
	m.t.Helper()
	if got, _ := os.ReadFile(m.dataDir() + "/file"); string(got) != want {
		m.t.Errorf("%s has %.20q, want %.20q", m.Name, got, want)
	}
}

func (m *machine) wantStaged(want int) {
	m.t.Helper()
	synctest.Wait()
	outside, _ := filepath.Glob(m.root + "/skep-staging/*")
	inside, _ := filepath.Glob(m.root + "/volumes/*/skep-staging/*")
	all := slices.DeleteFunc(append(outside, inside...), func(path string) bool { return strings.HasSuffix(path, ledgerSuffix) })
	if len(all) != want || want == 0 && len(outside)+len(inside) > 0 {
		m.t.Errorf("%s has staged %v, want %d", m.Name, all, want)
	}
}

// withMachines runs a test with a source that has data, and a target without the volume.
func withMachines(t *testing.T, test func(t *testing.T, from, to *machine)) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newMachine(t, "n1"), newMachine(t, "n2")
		from.write("current")
		test(t, from, to)
	})
}

func (m *machine) copyFrom(source Node, attempt string) error {
	return Copy(m.t.Context(), "data", source, m.Node, localvolume.Pass{Attempt: attempt}, func(int64) {})
}

func (m *machine) install(attempt string) error {
	_, err := m.Install(m.t.Context(), "data", attempt)
	return err
}

func wantError(t *testing.T, err error, text string, dueToTarget bool) {
	t.Helper()
	_, isTarget := errors.AsType[*localvolume.TargetError](err)
	if err == nil || !strings.Contains(err.Error(), text) || isTarget != dueToTarget {
		t.Errorf("error %v (due to the target: %t), want %q (%t)", err, isTarget, text, dueToTarget)
	}
}

func TestInstall_createsTheVolumeWithTheLabelsOfTheSource(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		content := strings.Repeat("x", 1<<20)
		from.write(content)
		from.labels = map[string]string{"com.docker.stack.namespace": "shop"}
		var copied int64
		must(t, Copy(t.Context(), "data", from.Node, to.Node, localvolume.Pass{Attempt: "a"}, func(n int64) { copied = n }))
		if entries, _ := os.ReadDir(to.root + "/volumes"); len(entries) > 0 || copied < 1<<20 {
			t.Errorf("before Install, the engine sees %v, and the progress is %d", entries, copied)
		}
		must(t, to.install("a"))
		to.wantContent(content)
		to.wantStaged(0)
		if to.labels["com.docker.stack.namespace"] != "shop" {
			t.Errorf("labels %v", to.labels)
		}
	})
}

func TestInstall_takesOnlyTheLatestAttemptAndOnlyOnce(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		to.write("older")
		must(t, errors.Join(to.copyFrom(from.Node, "a"), to.copyFrom(from.Node, "b")))
		must(t, to.Discard(t.Context(), "data", "a"))
		to.wantStaged(1)
		wantError(t, to.install("a"), "the copied data is gone", true)
		to.wantContent("older")
		must(t, to.install("b"))
		wantError(t, to.install("b"), "the copied data is gone", true)
		to.wantContent("current")
	})
}

func TestInstall_keepsTheVolumeOfARunningContainer(t *testing.T) {
	for _, containers := range [][]string{{"db"}, {"", "db"}} {
		withMachines(t, func(t *testing.T, from, to *machine) {
			to.write("older")
			must(t, to.copyFrom(from.Node, "a"))
			to.containers = containers
			wantError(t, to.install("a"), "on node n2: container db runs", true)
			to.wantContent("older")
		})
	}
}

func TestInstall_worksIfVolumesHaveTheirOwnDisk(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		mountMemory(t, to.root+"/volumes")
		must(t, to.copyFrom(from.Node, "a"))
		to.wantStaged(1)
		must(t, to.install("a"))
		to.wantContent("current")
		to.wantStaged(0)
	})
}

func TestServer_removesStagedData(t *testing.T) {
	ends := map[string]func(*machine){
		"discarded": func(m *machine) { must(m.t, m.Discard(m.t.Context(), "data", "a")) },
		"restart":   (*machine).startDaemon,
		"forgotten": func(*machine) { time.Sleep(stagedLifetime + 2*expiryInterval) },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			withMachines(t, func(t *testing.T, from, to *machine) {
				must(t, to.copyFrom(from.Node, "a"))
				to.wantStaged(1)
				end(to)
				to.wantStaged(0)
				wantError(t, to.install("a"), "the copied data is gone", true)
			})
		})
	}
}

func TestCopy_saysWhyAndWhereItFails(t *testing.T) {
	answering := func(m *machine, body string) {
		m.Dial = serve(m.t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
	}
	tests := []struct {
		want        string
		dueToTarget bool
		prepare     func(from, to *machine)
	}{
		{"n1: container db runs", false, func(from, _ *machine) { from.containers = []string{"db"} }},
		{"n1: container late runs", false, func(from, _ *machine) { from.containers = []string{"", "late"} }},
		{"n1: the volume does not exist", false, func(from, _ *machine) { _ = os.RemoveAll(from.dataDir()) }},
		{"n1: the volume is a file system that the engine mounts", false, func(from, _ *machine) {
			from.options = map[string]string{"device": "/dev/sdb1", "type": "ext4"}
		}},
		{"n2: other files cannot take the place of those in a volume with driver options (o)", true, func(_, to *machine) {
			to.write("older")
			to.options = map[string]string{"o": "size=1g"}
		}},
		{"n1: it runs without skep", false, func(from, _ *machine) { from.Dial = serve(from.t, http.NotFoundHandler()) }},
		{"from node n1: the stream of data is invalid", false, func(from, _ *machine) { answering(from, "{}\nother") }},
		{"n2: the engines map users differently", true, func(from, _ *machine) { from.security = []string{"name=userns"} }},
		{"n2: its engine is rootless", true, func(_, to *machine) { to.security = []string{"name=rootless"} }},
		{"n2: its skep daemon does not see", true, func(_, to *machine) {
			must(to.t, os.WriteFile(to.root+"/engine-id", []byte("another"), 0o600))
		}},
		{"n2: another file system is mounted", true, func(_, to *machine) {
			must(to.t, os.MkdirAll(to.dataDir()+"/disk", 0o755))
			mountMemory(to.t, to.dataDir()+"/disk")
		}},
		{"n2: data contains the engine's own directory", true, func(_, to *machine) {
			must(to.t, errors.Join(os.Mkdir(to.root+"/volumes/data", 0o755), os.Symlink(to.root, to.dataDir())))
		}},
		{`n2: "file": the disk has no room`, true, func(from, to *machine) {
			from.write(strings.Repeat("x", 6<<20))
			to.write(strings.Repeat("x", 6<<20))
		}},
	}
	for _, tc := range tests {
		t.Run(tc.want, func(t *testing.T) {
			withMachines(t, func(t *testing.T, from, to *machine) {
				tc.prepare(from, to)
				wantError(t, to.copyFrom(from.Node, "a"), tc.want, tc.dueToTarget)
				to.wantStaged(0)
			})
		})
	}
}

// silent returns a node that begins to answer an export, and then neither reads nor writes until the test ends.
func silent(t *testing.T) Node {
	return Node{Name: "silent", Dial: serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, opDiscard) {
			return
		}
		if op := filepath.Base(r.URL.Path); op != opExport && op != opStage {
			w.WriteHeader(http.StatusNotImplemented)
			return
		}
		if strings.HasSuffix(r.URL.Path, opExport) {
			_, _ = io.WriteString(w, "{}\n")
			w.(http.Flusher).Flush()
		}
		<-t.Context().Done()
	}))}
}

func TestCopy_endsIfANodeStalls(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		wantError(t, to.copyFrom(silent(t), "a"), "node silent", false)
		to.wantStaged(0)
		err := Copy(t.Context(), "data", from.Node, silent(t), localvolume.Pass{Attempt: "a"}, func(int64) {})
		wantError(t, err, "to node silent: no data has moved", true)
	})
}

func TestCopy_replacesTheCopyOfAnEarlierLeaderAtOnce(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		earlier := make(chan error, 1)
		stuck := silent(t)
		go func() { earlier <- to.copyFrom(stuck, "a") }()
		to.wantStaged(1)
		began := time.Now()
		must(t, to.copyFrom(from.Node, "b"))
		if err := <-earlier; err == nil || time.Since(began) > answerGrace {
			t.Errorf("the earlier copy has ended after %s with %v", time.Since(began), err)
		}
		must(t, to.install("b"))
		to.wantContent("current")
	})
}

func TestUsage_reportsSizeAndRoom(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		got, err := from.Usage(t.Context(), "data", 0)
		want := Usage{
			Exists: true, Measured: true, UserMapping: "off", Bytes: 4096, Files: 1,
			Free: got.Free, LastChange: got.LastChange,
		}
		if !reflect.DeepEqual(got, want) || got.LastChange == 0 || err != nil {
			t.Errorf("%+v, %v", got, err)
		}
		got, err = to.Peek(t.Context(), "data")
		if want := (Usage{Measured: true, UserMapping: "off", Free: 8<<20 - 8<<20/20}); !reflect.DeepEqual(got, want) || err != nil {
			t.Errorf("without the volume: %+v, %v", got, err)
		}
		from.options = map[string]string{"device": "/srv"}
		if got, err := from.Peek(t.Context(), "data"); got.Measured || got.Immovable == "" || err != nil {
			t.Errorf("with driver options: %+v, %v", got, err)
		}
		if _, err := from.Usage(t.Context(), "..", 0); err == nil {
			t.Error("a path was taken for a name")
		}
	})
}

func TestInstall_dropsTheTokenOfTheFormerContents(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		to.write("older")
		token := to.root + "/volumes/data/skep-token"
		must(t, os.WriteFile(token, []byte("a"), 0o600))
		must(t, to.copyFrom(from.Node, "a"))
		must(t, to.install("a"))
		if _, err := os.Stat(token); err == nil {
			t.Error("the volume still has its token")
		}
	})
}

func TestUsage_reportsHowTheEngineMapsUsers(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		to.security = []string{"name=userns"}
		for m, want := range map[*machine]string{from: "off", to: filepath.Base(to.root)} {
			got, err := m.Usage(t.Context(), "data", 0)
			if got.UserMapping != want || got.CannotReceive != "" || err != nil {
				t.Errorf("%s: got %+v, %v", m.Name, got, err)
			}
		}
	})
}

func TestCopy_continuesFromLivePasses(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		content, sent := strings.Repeat("x", 1<<20), int64(0)
		pass := func(p localvolume.Pass) error {
			p.Attempt = "a"
			return Copy(t.Context(), "data", from.Node, to.Node, p, func(n int64) { sent = n })
		}
		from.write(content)
		from.containers = []string{"db"}
		must(t, pass(localvolume.Pass{Live: true}))
		wantError(t, to.install("a"), "the copied data is gone", true)
		wantError(t, pass(localvolume.Pass{Continues: true}), "container db runs", false)
		from.write(content + "more")
		must(t, errors.Join(pass(localvolume.Pass{Continues: true}), to.install("a")))
		if to.wantContent(content + "more"); sent > 1000 {
			t.Errorf("the last pass has %d bytes", sent)
		}
		from.wantStaged(0)
		wantError(t, pass(localvolume.Pass{Continues: true}), "restarted", false)
	})
}
