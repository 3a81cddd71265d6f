//go:build linux

package clients

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// differences has the fields in which a task's container may differ from Compose's, each with the words by which
// docs/reference/compose-keys.md states that.
var differences = map[string]string{
	"Config.AttachStdout":          "none, as in `docker compose up -d`",
	"Config.AttachStderr":          "none, as in `docker compose up -d`",
	"HostConfig.MemoryReservation": "They are no soft limits",
	"HostConfig.PortBindings":      "only then does the container list them",
	"HostConfig.RestartPolicy":     "The swarm replaces the container",
}

// TestDeploy_makesTheContainersOfCompose gives the projects in testdata/published to skep deploy on n1, and to
// Compose 5 on n2.
func TestDeploy_makesTheContainersOfCompose(t *testing.T) {
	needsConda(t, "bin/docker-compose")
	l := useLab(t)
	l.ok(t, "", linkCompose)
	host := l.start(t, "n1", "deploy", "daemon", "--state-dir", filepath.Join(l.dir, "deploy"))
	l.ok(t, host, "docker swarm init --advertise-addr eth0")
	root := t.TempDir()
	if err := os.CopyFS(root, os.DirFS("testdata/published")); err != nil {
		t.Fatal(err)
	}
	saveAsOnWindows(t, filepath.Join(root, "cms/compose.yaml"), filepath.Join(root, "cms/.env"))

	line := `unset COMPOSE_PROJECT_NAME; DOCKER_HOST=` + l.engine("n2") + ` compose create && "$SKEP" deploy`
	var running sync.WaitGroup
	for _, project := range []string{"webapp", "monitoring", "cms", "queue"} {
		running.Go(func() {
			cmd := l.sh(host, line)
			cmd.Dir = filepath.Join(root, project)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", project, err, out)
			}
		})
	}
	running.Wait()

	const services = 11
	ours := l.containers(t, "n1", "com.docker.swarm.service.name")
	theirs := l.containers(t, "n2", "com.docker.compose.project", "com.docker.compose.service")
	if !slices.Equal(sortedKeys(ours), sortedKeys(theirs)) || len(ours) != services {
		t.Fatalf("skep has %q and Compose %q, want the same %d", sortedKeys(ours), sortedKeys(theirs), services)
	}
	differs := map[string]bool{}
	for _, service := range sortedKeys(ours) {
		got, want := ours[service].fields(t, root), theirs[service].fields(t, root)
		for _, field := range sortedKeys(got, want) {
			if reflect.DeepEqual(got[field], want[field]) {
				continue
			}
			differs[field] = true
			if differences[field] == "" {
				t.Errorf("%s: %s\n   skep: %v\nCompose: %v", service, field, got[field], want[field])
			}
		}
	}
	manual, err := os.ReadFile("../../docs/reference/compose-keys.md")
	if err != nil {
		t.Fatal(err)
	}
	for field, words := range differences {
		if !differs[field] {
			t.Errorf("%s no longer differs; remove it from the list", field)
		}
		if !strings.Contains(string(manual), words) {
			t.Errorf("the manual does not say %q, for %s", words, field)
		}
	}
}

// saveAsOnWindows gives files a byte order mark and CRLF. Git and editors might convert such files in testdata.
func saveAsOnWindows(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n")), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// container is a part of the output of docker inspect.
type container struct {
	ID, Image          string
	Config, HostConfig map[string]any
	Mounts             []struct {
		Type, Name, Source, Destination, Propagation string
		RW                                           bool
	}
	machine string
}

// containers returns those containers of a machine that have the labels, by their values joined with "_".
func (l *lab) containers(t *testing.T, machine string, labels ...string) map[string]container {
	t.Helper()
	var all []container
	out := l.ok(t, l.engine(machine), `docker inspect $(docker ps -aq --filter label=`+labels[0]+`)`)
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		t.Fatal(err)
	}
	byName := map[string]container{}
	for _, c := range all {
		var values []string
		for _, label := range labels {
			values = append(values, fmt.Sprint(object(c.Config["Labels"])[label]))
		}
		c.machine = machine
		byName[strings.Join(values, "_")] = c
	}
	return byName
}

// ownLabel matches the labels by which Compose and the swarm find their containers.
var ownLabel = regexp.MustCompile(`^(com\.docker\.(compose|stack|swarm)|skep)\.`)

// fields returns all fields of Config and HostConfig that are set. Where the engine takes several forms with the same
// meaning, it returns one of them. root is the directory of the projects.
func (c container) fields(t *testing.T, root string) map[string]any {
	t.Helper()
	all := map[string]any{}
	for name, value := range c.Config {
		all["Config."+name] = value
	}
	for name, value := range c.HostConfig {
		all["HostConfig."+name] = value
	}
	all["Config.Image"] = c.Image // the ID, whichever name was used
	service := fmt.Sprint(object(all["Config.Labels"])["com.docker.swarm.service.name"])
	defaultHostnames := []any{c.ID[:12], c.machine, strings.ReplaceAll(service, "_", "-") + "-1"}
	if slices.Contains(defaultHostnames, all["Config.Hostname"]) {
		delete(all, "Config.Hostname")
	}
	logOptions := object(object(all["HostConfig.LogConfig"])["Config"])
	if maps.Equal(logOptions, map[string]any{"max-file": "3", "max-size": "20m"}) {
		clear(logOptions) // the default of tasks
	}
	for published := range object(all["HostConfig.PortBindings"]) {
		delete(object(all["Config.ExposedPorts"]), published)
	}
	maps.DeleteFunc(object(all["Config.Labels"]), func(name string, _ any) bool { return ownLabel.MatchString(name) })
	for _, name := range []string{"Config.Env", "HostConfig.ExtraHosts", "HostConfig.Ulimits", "HostConfig.CapAdd"} {
		slices.SortFunc(list(all[name]), func(a, b any) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
	for i, option := range list(all["HostConfig.SecurityOpt"]) {
		if option == "no-new-privileges:true" { // engines take both spellings
			list(all["HostConfig.SecurityOpt"])[i] = "no-new-privileges=true"
		}
	}
	all["HostConfig.Mounts"] = c.mounts(t, root)
	delete(all, "HostConfig.Binds")
	delete(all, "HostConfig.Tmpfs")
	maps.DeleteFunc(all, func(_ string, value any) bool {
		return slices.Contains([]string{"<nil>", "false", "[]", "map[]"}, fmt.Sprint(value))
	})
	return all
}

// anonymous matches the name of an anonymous volume.
var anonymous = regexp.MustCompile(`^([0-9a-f]{64}|.+\.1-[0-9a-f]{10})$`)

// mounts describes each mount by its target, whether it is in Binds, Mounts or Tmpfs. Files of the project have no
// source, because skep mounts copies of them.
func (c container) mounts(t *testing.T, root string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, m := range c.Mounts {
		switch {
		case m.Type == "volume":
			all[m.Destination] = fmt.Sprintf("volume %s rw=%t", anonymous.ReplaceAllString(m.Name, "-"), m.RW)
		case m.Type == "bind" && strings.HasPrefix(m.Source, "/run/skep/"):
			all[m.Destination] = fmt.Sprintf("file rw=%t", m.RW)
		case m.Type == "bind" && strings.HasPrefix(m.Source, root):
			maps.Copy(all, asCopied(t, m.Source, m.Destination, m.RW))
		case m.Type == "bind":
			all[m.Destination] = fmt.Sprintf("bind %s rw=%t %s", m.Source, m.RW, m.Propagation)
		}
	}
	for _, entry := range list(c.HostConfig["Mounts"]) {
		m := object(entry)
		target := fmt.Sprint(m["Target"])
		if object(m["VolumeOptions"])["NoCopy"] == true {
			all[target] += " nocopy"
		}
		if m["Type"] != "tmpfs" {
			continue
		}
		var options []string
		if size, ok := object(m["TmpfsOptions"])["SizeBytes"].(float64); ok {
			options = append(options, fmt.Sprintf("size=%gm", size/(1<<20)))
		}
		if mode, ok := object(m["TmpfsOptions"])["Mode"].(float64); ok {
			options = append(options, "mode="+strconv.FormatInt(int64(mode), 8))
		}
		all[target] = "tmpfs " + strings.Join(options, ",")
	}
	for target, options := range object(c.HostConfig["Tmpfs"]) {
		all[target] = fmt.Sprint("tmpfs ", options)
	}
	return all
}

// asCopied describes the mounts that replace a file or directory of a project, according to docs/applications/deploy.md.
func asCopied(t *testing.T, source, target string, writable bool) map[string]string {
	t.Helper()
	mounts := map[string]string{target: "tmpfs mode=755"} // unless it is a file
	err := filepath.WalkDir(source, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			mounts[target+strings.TrimPrefix(path, source)] = fmt.Sprintf("file rw=%t", writable)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return mounts
}

// object returns a JSON object, or nil for other values.
func object(value any) map[string]any {
	o, _ := value.(map[string]any)
	return o
}

// list returns a JSON array, or nil for other values.
func list(value any) []any {
	l, _ := value.([]any)
	return l
}

func sortedKeys[V any](all ...map[string]V) (keys []string) {
	for _, m := range all {
		keys = slices.AppendSeq(keys, maps.Keys(m))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
