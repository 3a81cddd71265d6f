package imagegc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

var errDown = errors.New("down")

func TestCollector_removesTheLeastRecentlyUsedDownToTheThreshold(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		m.fetch("docker.io/library/"+strings.Replace(pinned("a"), "@", ":1@", 1), "a")
		for _, content := range []string{"b", "c", "d"} {
			m.fetch("app", content) // takes the tag from the one before
		}
		m.fetch("app", "d")
		m.Touch(&swarmv1.ContainerSpec{Image: pinned("a")})
		m.fill(10)
		m.want("a", "b", "c", "d")
		m.fill(25)
		m.want("a", "d")
		m.fill(50)
		m.want()
		if got := m.Status().Removed; got != 4 {
			t.Errorf("counted %d removals", got)
		}
	})
}

func TestCollector_removesAnImageThatSkepPulledBySeveralNames(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		first, second := m.Pulling(t.Context(), "app:1", ""), m.Pulling(t.Context(), "app:1", "")
		m.pull("app:1", "a")
		m.pull("app:1", "a")
		first(nil)
		second(nil)
		m.fetch("app:2", "a")
		m.fetch("mirror:1", "a")
		m.fill(90)
		m.want()
	})
}

func TestCollector_keepsAnImage(t *testing.T) {
	id := idOf("a")
	fail := func(method string) func(*machine) {
		return func(m *machine) {
			m.edit(func() { m.failures[method] = errDown })
			m.published.Notify()
		}
	}
	// whileStopped changes the engine while skep is stopped, and may lose the events of that.
	whileStopped := func(lost bool, change func(*machine)) func(*machine) {
		return func(m *machine) {
			m.stop()
			change(m)
			if lost {
				m.edit(func() { m.history = nil })
			}
			m.start()
		}
	}
	// late changes the engine while the collector waits for the registry.
	late := func(change func(*machine)) func(*machine) {
		return func(m *machine) { m.edit(func() { m.before["distribution"] = func() { change(m) } }) }
	}
	use := func(m *machine) { m.edit(func() { m.created = []container{{ImageID: id}} }) }
	name := func(m *machine) { m.edit(func() { m.named = []string{pinned("a")} }) }
	pull := func(m *machine) { m.pull("app:1", "a") }
	tag := func(m *machine) { m.tag(events.ActionTag, "mine:1", "a") }
	for why, change := range map[string]func(*machine){
		"of a container":                    use,
		"of a late container":               late(use),
		"of a service":                      name,
		"of a late service":                 late(name),
		"that the registry has lost":        func(m *machine) { m.edit(func() { clear(m.logins) }) },
		"that a user has pulled":            pull,
		"that a user pulls late":            late(pull),
		"that a user has tagged":            tag,
		"that a user has loaded":            func(m *machine) { m.tag(events.ActionLoad, "app:1", "a") },
		"that skep pulls after a user":      func(m *machine) { pull(m); m.fetch("app:1", "a") },
		"pulled before a restart":           func(m *machine) { pull(m); whileStopped(true, func(*machine) {})(m) },
		"pulled while skep was stopped":     whileStopped(false, pull),
		"tagged without an event":           whileStopped(true, tag),
		"without an answer of the managers": fail("isUnused"),
		"without an answer of the registry": fail("distribution"),
		"without a list of containers":      fail("containers"),
		"without events":                    fail("events"),
		"on a disk that cannot be measured": fail("used"),
		"that the engine refuses to remove": fail("remove"),
		"after the file was damaged": whileStopped(false, func(m *machine) {
			if err := os.Truncate(m.cfg.File, 40); err != nil {
				m.t.Fatal(err)
			}
		}),
	} {
		t.Run(why, func(t *testing.T) {
			inBubble(t, func(_ *testing.T, m *machine) {
				m.fetch("app:1", "a")
				change(m)
				m.fill(90)
				m.want("a")
			})
		})
	}
}

func TestCollector_keepsImagesThatItsPullsMayNotHaveBrought(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		m.pull("app:1", "before")
		m.fetch("app:1", "before")

		done := m.Pulling(t.Context(), "app:2", "")
		m.pull("app:2", "both")
		m.pull("app:2", "both")
		done(nil)

		m.fetch("app:3", "failed")
		done = m.Pulling(t.Context(), "app:3", "")
		m.pull("app:3", "failed")
		done(errDown)

		m.edit(func() { m.failures["images"] = errDown })
		m.fetch("app:4", "unlisted")
		m.edit(func() { clear(m.failures) })

		m.fetch("app:5", "base")
		m.edit(func() { m.stored[idOf("built")] = &image{ID: idOf("built"), ParentID: idOf("base")} })
		m.fill(90)
		m.want("before", "both", "failed", "unlisted", "base", "built")
	})
}

func TestCollector_noticesAPullWithoutAnEventInContainerdsStore(t *testing.T) {
	inBubble(t, func(_ *testing.T, m *machine) {
		m.edit(func() { m.containerd = true })
		m.fetch("app:1", "a")
		m.stop()
		m.pull("app:1", "a")
		m.edit(func() { m.history = nil })
		m.start()
		m.fetch("app:1", "a")
		m.fill(90)
		m.want("a")
	})
}

func TestCollector_recordsWithoutAThresholdAndAcrossRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		m.stop()
		m.cfg.Threshold = 0
		m.start()
		m.fetch("app:1", "a")
		m.fetch("app:2", "b")
		m.Touch(&swarmv1.ContainerSpec{Image: "app:1"})
		m.fill(75)
		m.want("a", "b")
		got := m.Status().Warnings()
		if len(got) != 1 || !strings.Contains(got[0], "95% used at /var/lib/docker. Start") {
			t.Errorf("got the warnings %q", got)
		}
		m.stop()
		m.cfg.Threshold = 86
		m.start()
		m.want("a")
		if got := m.Status().Warnings(); got != nil {
			t.Errorf("got the warnings %q", got)
		}
	})
}

func TestCollector_namesTheTaskHistoryIfOnlyThatHoldsAnImage(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		task := map[string]string{labelTaskID: "1"}
		m.edit(func() {
			m.created = []container{
				{idOf("a"), "exited", task}, {idOf("b"), "running", task}, {idOf("b"), "exited", task},
				{idOf("c"), "exited", nil},
			}
		})
		for _, content := range []string{"a", "b", "c"} {
			m.fetch("app:"+content, content)
		}
		m.fill(90)
		m.want("a", "b", "c")
		kept, err := m.collect(t.Context())
		named := strings.Contains(kept.String(), "docker swarm update --task-history-limit")
		if err != nil || !named || kept[keptAsHistory] != 1 || kept[keptInUse] != 2 {
			t.Errorf("%v, %v", kept, err)
		}
	})
}

func TestCollector_asksTheRegistryWithLoginsThatItDoesNotStore(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		m.stop()
		m.cfg.Login = func(context.Context, string) (string, error) { return "of the node", nil }
		m.start()
		m.fetch("app:1", "a")
		m.fetch("app:2", "b")
		m.fetch("app:3", "c")
		m.edit(func() {
			m.logins = map[string]string{pinned("a"): "of a task", pinned("b"): "of the node", pinned("c"): "unknown"}
		})
		m.fill(90)
		m.want("a", "c")
		options := &swarmv1.ContainerSpec_PullOptions{RegistryAuth: "of a task"}
		m.Touch(&swarmv1.ContainerSpec{Image: "app:4", PullOptions: options})
		m.fill(90)
		m.want("c")
		if data, err := os.ReadFile(m.cfg.File); err != nil || strings.Contains(string(data), "of a task") {
			t.Errorf("the file has %s, %v", data, err)
		}
		m.edit(func() { m.logins[pinned("c")] = "of the node" })
		m.fill(90)
		m.want("c")
		pass(registryPause)
		m.want()
	})
}

func TestHold_keepsWhatATaskMayNeed(t *testing.T) {
	for ref, kept := range map[string][]string{pinned("a"): {"a"}, idOf("b"): {"b"}, "app:3": {"a", "b"}} {
		inBubble(t, func(t *testing.T, m *machine) {
			m.fetch("app:1", "a")
			m.fetch("app:2", "b")
			m.fetch("db:1", "c")
			release, err := m.Hold(t.Context(), &swarmv1.ContainerSpec{Image: ref})
			if err != nil {
				t.Fatal(err)
			}
			m.fill(90)
			m.want(kept...)
			release()
			m.fill(90)
			m.want()
		})
	}
}

func TestHold_waitsForARemovalInProgress(t *testing.T) {
	inBubble(t, func(t *testing.T, m *machine) {
		m.fetch("app:1", "a")
		removing := make(chan struct{})
		m.edit(func() {
			m.other, m.before["remove"] = 90, func() { close(removing); time.Sleep(time.Second) }
		})
		<-removing
		if _, err := m.Hold(t.Context(), &swarmv1.ContainerSpec{Image: "app:1"}); err != nil {
			t.Fatal(err)
		}
		m.want()
	})
}

func TestNextDiskState_doesNotFlapAtTheLimit(t *testing.T) {
	const ok, full, despite = extension.DiskOK, extension.DiskNearlyFull, extension.DiskFullDespiteGC
	for _, c := range []struct {
		before, want extension.Disk
		used         float64
		threshold    int
	}{
		{ok, ok, 90, 0}, {ok, full, 90.1, 0}, {full, full, 88, 0}, {full, ok, 87, 0},
		{ok, despite, 91, 80}, {ok, ok, 96, 95}, {ok, despite, 99, 95}, {despite, ok, 95, 95},
	} {
		if got := nextDiskState(c.before, c.used, c.threshold); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestContainerdRoot_isTheTopLevelSetting(t *testing.T) {
	for config, want := range map[string]string{
		"version = 3\nroot = '/data/c'\n[grpc]\n":      "/data/c",
		"#root = \"/a\"\n[plugins]\n  root = \"/b\"\n": "/var/lib/containerd",
	} {
		if got := containerdRoot(filepath.Join(t.TempDir(), "missing"), writeFile(t, config)); got != want {
			t.Errorf("%q: got %s", config, got)
		}
	}
}

func TestReadState_readsVersion1(t *testing.T) {
	const text = `{"version": 1, "last_event": "2026-01-02T03:04:05Z",
		"images": {"sha256:a": {"names": ["app:1"], "used": "2026-01-01T00:00:00Z"}, "sha256:b": null}}`
	s, err := readState(writeFile(t, text))
	if err != nil || len(s.Images) != 1 || s.Images["sha256:a"].Names[0] != "app:1" || s.LastEvent.Day() != 2 {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := readState(writeFile(t, strings.Replace(text, "1", "2", 1))); err == nil || len(s.Images) > 0 {
		t.Errorf("another version: got %+v, %v", s, err)
	}
}

func TestEncode_dropsTheOldestRecordsOfALargeFile(t *testing.T) {
	s := state{Version: fileVersion, Images: map[string]*record{}}
	for i := range 50 {
		names := []string{strings.Repeat("x", maxFileSize/45)}
		s.Images[fmt.Sprint(i)] = &record{Names: names, Used: time.Unix(int64(i), 0)}
	}
	data, err := s.encode()
	if err != nil {
		t.Fatal(err)
	}
	read, err := readState(writeFile(t, string(data)))
	if err != nil || read.Images["0"] != nil || read.Images["49"] == nil {
		t.Errorf("got %d records, %v", len(read.Images), err)
	}
}
