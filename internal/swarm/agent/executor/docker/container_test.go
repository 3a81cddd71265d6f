package docker_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"google.golang.org/protobuf/encoding/protojson"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

var update = flag.Bool("update", false, "rewrite testdata")

// Each file in testdata has a task, followed by the expected requests to the engine.
func TestPrepare_sendsTheTasksOptionsToTheEngine(t *testing.T) {
	const parting = "\n--- the engine is asked for\n"
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("testdata: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			input, want, _ := strings.Cut(string(text), parting)
			var given swarmv1.Task
			if err := protojson.Unmarshal([]byte(input), &given); err != nil {
				t.Fatal(err)
			}
			engine := newFake(t, given.GetSpec().GetContainer().GetImage())
			e := run(t, engine, func(c *docker.Config) { c.Carrier = carrier{} })
			if err := e.Prepare(t.Context(), &given, nil); err != nil {
				t.Fatal(err)
			}
			var got string
			for _, call := range engine.asked() {
				got += call.request + "\n" + compactJSON(t, call.body)
			}
			for id, c := range engine.Containers() {
				got = strings.ReplaceAll(got, id, "ID of "+c.Name)
			}
			if *update {
				if err := os.WriteFile(file, []byte(input+parting+got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("requests:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

func TestPrepare_rejectsUnsupportedOptions(t *testing.T) {
	mount := func(m *swarmv1.Mount) *swarmv1.ContainerSpec {
		m.Target = "/x"
		return &swarmv1.ContainerSpec{Image: "a:1", Mounts: []*swarmv1.Mount{m}}
	}
	for name, test := range map[string]struct {
		spec *swarmv1.ContainerSpec
		want string
	}{
		"named pipe":     {mount(&swarmv1.Mount{Type: swarmv1.Mount_NPIPE}), "mount /x: named pipes are only supported on Windows"},
		"cluster volume": {mount(&swarmv1.Mount{Type: swarmv1.Mount_CLUSTER}), "mount /x: this node cannot mount volumes of the type cluster"},
		"tmpfs":          {mount(&swarmv1.Mount{Type: swarmv1.Mount_TMPFS, TmpfsOptions: &swarmv1.Mount_TmpfsOptions{Options: "noexec"}}), `mount /x: tmpfs options "noexec" are not a list of lists`},
		"tmpfs option": {
			mount(&swarmv1.Mount{Type: swarmv1.Mount_TMPFS, TmpfsOptions: &swarmv1.Mount_TmpfsOptions{Options: `[["dev"]]`}}),
			`mount /x: tasks cannot have the tmpfs option "dev": use uid, gid, exec, noexec, nosuid or nodev`,
		},
		"name server":  {&swarmv1.ContainerSpec{Image: "a:1", DnsConfig: &swarmv1.ContainerSpec_DNSConfig{Nameservers: []string{"dns"}}}, `the name server "dns" is not an IP address`},
		"image":        {&swarmv1.ContainerSpec{Image: "a::b"}, `image "a::b": invalid reference format`},
		"seccomp":      {&swarmv1.ContainerSpec{Image: "a:1", Privileges: &swarmv1.Privileges{Seccomp: &swarmv1.Privileges_SeccompOpts{Mode: swarmv1.Privileges_SeccompOpts_CUSTOM, Profile: []byte("{")}}}, "the seccomp profile is not valid JSON"},
		"no container": {nil, "this node runs only containers, and the task has none"},
	} {
		t.Run(name, func(t *testing.T) {
			given := task("t1", test.spec)
			if test.spec == nil {
				given.Spec = &swarmv1.TaskSpec{}
			}
			if err := run(t, newFake(t)).Prepare(t.Context(), given, nil); err == nil || err.Error() != test.want {
				t.Errorf("Prepare = %v, not %s", err, test.want)
			}
		})
	}
}

func TestClean_leavesTheContainersOfAnotherNodeOnTheSameEngine(t *testing.T) {
	engine := newFake(t, "app:1")
	e := run(t, engine)
	for _, node := range []string{"n1", "n2"} {
		given := task("of-"+node, &swarmv1.ContainerSpec{Image: "app:1"})
		given.NodeId = node
		if err := e.Prepare(t.Context(), given, nil); err != nil {
			t.Fatal(err)
		}
		engine.SetState("web.3.of-"+node, container.State{Status: container.StateRunning, Running: true})
	}
	removed := func() []string { return engine.Requests("DELETE /containers/") }
	var own string
	for id, c := range engine.Containers() {
		if c.Name == "web.3.of-n2" {
			own = id
		}
	}
	if err := e.Clean(t.Context(), nil); err != nil || len(removed()) > 0 {
		t.Errorf("Clean without a node ID removed the containers %v (%v), want none", removed(), err)
	}
	if err := e.Configure(t.Context(), &swarmv1.Node{Id: "n2"}); err != nil {
		t.Fatal(err)
	}
	if err := e.Clean(t.Context(), nil); err != nil {
		t.Error(err)
	}
	if got := removed(); len(got) != 1 || !strings.Contains(got[0], own) {
		t.Errorf("removed: %v", got)
	}
}
