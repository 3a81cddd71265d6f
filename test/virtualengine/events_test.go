//go:build linux

package virtualengine

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// event is an event in the API's JSON format.
type event struct {
	Type, Action string
	From         string `json:"from"`
	Actor        struct {
		ID         string
		Attributes map[string]string
	}
	TimeNano int64 `json:"timeNano"`
}

func (e event) String() string {
	name := e.Actor.Attributes["name"]
	if name == "" {
		name = e.Actor.ID
	}
	return e.Type + " " + e.Action + " " + name
}

// readEvents parses the output of `docker events --format '{{json .}}'`.
func readEvents(t *testing.T, text string) []event {
	t.Helper()
	var events []event
	for line := range strings.Lines(text) {
		if !strings.HasSuffix(line, "\n") {
			break // incomplete line
		}
		var e event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v in %s", err, line)
		}
		events = append(events, e)
	}
	return events
}

// now returns the current time in the format of --since and --until.
func now() string { return fmt.Sprintf("%.9f", float64(time.Now().UnixNano())/1e9) }

// pastEvents returns past events.
func (u *user) pastEvents(since string, args ...string) []event {
	u.t.Helper()
	args = append([]string{"events", "--since", since, "--until", now(), "--format", "{{json .}}"}, args...)
	return readEvents(u.t, u.docker(args...).ok().stdout)
}

// eventTexts returns events as text, without those of networks and volumes, which
// engines send in addition.
func eventTexts(events []event, types ...string) []string {
	var out []string
	for _, e := range events {
		if len(types) == 0 || slices.Contains(types, e.Type) {
			out = append(out, e.String())
		}
	}
	return out
}

func TestEvents(t *testing.T) {
	u := newUser(t)
	began := now()
	live := u.start("events", "--format", "{{json .}}", "--filter", "type=container")
	u.waitForListeners(1)
	life := func(name, node string) {
		u.run("--name", name, "-l", "tier="+name, "-e", "constraint:node=="+node, tiny, "tiny", "sleep")
		u.docker("exec", name, "tiny", "echo").ok()
		u.docker("stop", "-t", "5", name).ok()
		u.docker("rm", name).ok()
	}
	life("one", "n1")
	life("two", "n2")
	life("three", "n3")
	// The events of one container, as engines report them.
	of := func(name string) []string {
		return []string{
			"container create " + name, "container start " + name,
			"container exec_create: tiny echo " + name, "container exec_start: tiny echo " + name, "container exec_die " + name,
			"container kill " + name, "container die " + name, "container stop " + name, "container destroy " + name,
		}
	}
	// Engines do not guarantee the order of die, stop and exec_die.
	inOrder := func(t *testing.T, what string, got []string) {
		t.Helper()
		want := slices.Concat(of("one"), of("two"), of("three"))
		sameList(t, what, sorted(got...), sorted(want...))
		for i, e := range got {
			if name := []string{"one", "two", "three"}[min(i/9, 2)]; !strings.HasSuffix(e, " "+name) {
				t.Errorf("%s: event %d is %q, not of %s", what, i, e, name)
			}
		}
	}
	u.sub("arrive live and in order", func(u *user) {
		live.expect(`"Action":"destroy"`, 3) // older command lines print it as "status", too
		inOrder(u.t, "live events", eventTexts(readEvents(u.t, live.wholeLines())))
	})
	u.sub("past events arrive in order with --since and --until", func(u *user) {
		inOrder(u.t, "past events", eventTexts(u.pastEvents(began), "container"))
	})
	u.sub("are ordered by time", func(u *user) {
		events := u.pastEvents(began)
		if !slices.IsSortedFunc(events, func(a, b event) int { return int(a.TimeNano - b.TimeNano) }) {
			u.t.Errorf("not in order: %v", events)
		}
	})
	u.sub("contain their node", func(u *user) {
		for _, e := range u.pastEvents(began, "--filter", "container=two") {
			a := e.Actor.Attributes
			if a["node.name"] != "n2" || a["node.addr"] != "10.99.0.12:2375" || a["node.ip"] != "10.99.0.12" || a["node.id"] == "" {
				u.t.Errorf("%s has the attributes %v", e, a)
			}
			if e.From != "" { // new command lines omit it
				equal(u.t, "from", e.From, tiny)
			}
		}
		u.docker("events", "--since", began, "--until", now(), "--filter", "container=two").ok().wantOutput("container create ", "node.name=n2", "image=tiny:1")
	})
	for _, tc := range []struct {
		filters string
		want    []string
	}{
		{"container=one", of("one")},
		{"container=n1/one", of("one")},
		{"container=n2/one", nil},
		{"type=container node=n3", of("three")},
		{"type=container label=tier=two", of("two")},
		{"event=create type=container", []string{"container create one", "container create two", "container create three"}},
		{"event=die container=one container=two", []string{"container die one", "container die two"}},
		{"event=start event=destroy container=three", []string{"container start three", "container destroy three"}},
		{"event=exec_create container=one", []string{"container exec_create: tiny echo one"}},
		{"image=tiny:1 event=start", []string{"container start one", "container start two", "container start three"}},
		{"image=tiny event=start", []string{"container start one", "container start two", "container start three"}},
		{"image=other", nil},
		{"type=volume", nil},
		{"scope=swarm", nil},
	} {
		u.sub("filter "+tc.filters, func(u *user) {
			var args []string
			for f := range strings.FieldsSeq(tc.filters) {
				args = append(args, "--filter", f)
			}
			sameList(u.t, "events", sorted(eventTexts(u.pastEvents(began, args...))...), sorted(tc.want...))
		})
	}
	u.sub("continue from past to live events without gaps or duplicates", func(u *user) {
		b := u.start("events", "--since", began, "--filter", "type=container", "--filter", "event=create", "--format", "{{json .}}")
		b.expect("\n", 3)
		for i := range 5 {
			u.docker("create", "--name", fmt.Sprint("later", i), tiny).ok()
		}
		b.expect("later4")
		sameList(u.t, "events", eventTexts(readEvents(u.t, b.wholeLines())), []string{
			"container create one", "container create two", "container create three",
			"container create later0", "container create later1", "container create later2", "container create later3", "container create later4",
		})
	})
	u.sub("end by themselves at --until in the future", func(u *user) {
		u.docker("events", "--until", fmt.Sprint(time.Now().Add(2*time.Second).Unix())).ok().wantWithin(promptTimeout)
	})
	u.sub("of images, networks and volumes too", func(u *user) {
		began := now()
		u.docker("tag", tiny, "tagged:1").ok()
		u.docker("network", "create", "n2/eventful").ok()
		u.docker("volume", "create", "n3/eventful").ok()
		u.docker("network", "rm", "n2/eventful").ok()
		u.docker("volume", "rm", "n3/eventful").ok()
		u.docker("rmi", "tagged:1").ok()
		events := eventTexts(u.pastEvents(began), "network", "volume", "image")
		for want, n := range map[string]int{
			"network create eventful": 1, "network destroy eventful": 1, "volume create eventful": 1, "volume destroy eventful": 1,
			"image tag tagged:1": 3, "image untag ": 3, // with the image's ID or, in the containerd image store, its name
		} {
			got := 0
			for _, e := range events {
				if strings.HasPrefix(e, want) {
					got++
				}
			}
			if got != n {
				u.t.Errorf("%q occurs %d times, want %d, in %q", want, got, n, events)
			}
		}
	})
	u.sub("invalid time ranges are rejected", func(u *user) {
		u.docker("events", "--since", "2026-01-02T00:00:00Z", "--until", "2026-01-01T00:00:00Z").wantStatus(1).wantStderr("cannot be after `until`")
		u.docker("events", "--since", "whenever").wantStatus(1)
	})
	u.sub("unknown filters are accepted", func(u *user) {
		u.docker("events", "--filter", "nosuch=x", "--since", "1m", "--until", "0s").ok()
	})
	u.sub("reach many listeners", func(u *user) {
		var all []*runningCommand
		for range 10 {
			all = append(all, u.start("events", "--filter", "container=widely"))
		}
		u.waitForListeners(10)
		u.docker("create", "--name", "widely", tiny).ok()
		for _, b := range all {
			b.expect("container create")
		}
	})
}

// waitForListeners waits until the manager has n event listeners.
func (u *user) waitForListeners(n int) {
	u.t.Helper()
	u.eventually(commandTimeout, func() error {
		body, err := u.mgr.get("/info")
		if err != nil {
			return err
		}
		var info struct{ NEventsListener int }
		if err := json.Unmarshal(body, &info); err != nil {
			return err
		}
		if info.NEventsListener < n {
			return fmt.Errorf("%d event listeners, want %d", info.NEventsListener, n)
		}
		return nil
	})
}

// Changes that users make directly on an engine must appear at the manager
// without a refresh.
func TestEvents_ofChangesMadeOnEngines(t *testing.T) {
	u := newUser(t)
	shows := func(u *user, want ...string) {
		u.t.Helper()
		u.eventually(eventTime, func() error {
			if got := u.docker("ps", "-a", "--format", "{{.Names}} {{.State}}").ok().lines(); !slices.Equal(got, want) {
				return fmt.Errorf("docker ps -a shows %q, not %q", got, want)
			}
			return nil
		})
	}
	u.sub("a container appears, changes and disappears", func(u *user) {
		local := u.onEngine("n2")
		local.run("--name", "local", tiny, "tiny", "sleep")
		shows(u, "local running")
		u.docker("exec", "local", "tiny", "echo", "hello").ok().wantStdout("hello\n")
		local.docker("pause", "local").ok()
		shows(u, "local paused")
		local.docker("unpause", "local").ok()
		local.docker("rename", "local", "renamed").ok()
		shows(u, "renamed running")
		local.docker("stop", "-t", "1", "renamed").ok()
		shows(u, "renamed exited")
		local.docker("rm", "renamed").ok()
		shows(u)
	})
	u.sub("an image appears and disappears", func(u *user) {
		images := func(want int) {
			u.t.Helper()
			u.eventually(eventTime, func() error {
				if got := u.docker("images", "-q", "local:1").ok().lines(); len(got) != want {
					return fmt.Errorf("docker images shows %q", got)
				}
				return nil
			})
		}
		u.onEngine("n3").docker("tag", tiny, "local:1").ok()
		images(1)
		u.onEngine("n3").docker("rmi", "local:1").ok()
		images(0)
	})
	u.sub("a network and a volume appear and disappear", func(u *user) {
		for _, kind := range []string{"network", "volume"} {
			is := func(want string) {
				u.t.Helper()
				u.eventually(eventTime, func() error {
					if got := u.output(kind, "ls", "--filter", "name=local", "--format", "{{.Name}}"); got != want {
						return errors.New("docker " + kind + " ls shows " + got)
					}
					return nil
				})
			}
			u.onEngine("n1").docker(kind, "create", "local-"+kind).ok()
			is("local-" + kind)
			u.onEngine("n1").docker(kind, "rm", "local-"+kind).ok()
			is("")
		}
	})
}
