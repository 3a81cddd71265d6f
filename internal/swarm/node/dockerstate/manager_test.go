package dockerstate_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/node/dockerstate"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

const (
	logFile  = "raft/wal-v3-encrypted/0000000000000000-0000000000000000.wal"
	snapFile = "raft/snap-v3-encrypted/0000000000000002-0000000000000028.snap"
)

// copyOf returns a copy of a directory in testdata, and its unlock key.
func copyOf(t *testing.T, version string) (dir string, key []byte) {
	t.Helper()
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/"+version)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "unlock-key"))
	if errors.Is(err, fs.ErrNotExist) {
		return dir, nil
	}
	if key, err = ca.ParseUnlockKey(strings.TrimSpace(string(text))); err != nil {
		t.Fatal(err)
	}
	return dir, key
}

// content returns all files with their text.
func content(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// summary names what tests look for.
func summary(m *dockerstate.Manager) []string {
	lines := []string{fmt.Sprintf("term %d, entry %d", m.Term, m.Index), m.Addr}
	all := m.State.GetStore()
	for _, c := range all.GetClusters() {
		lines = append(lines, fmt.Sprintf("cluster with %d network keys, %d unlock keys", len(c.GetNetworkBootstrapKeys()), len(c.GetUnlockKeys())))
		if len(c.GetRootCa().GetCaKey()) == 0 || !strings.HasPrefix(c.GetRootCa().GetJoinTokens().GetWorker(), "SWMTKN-1-") {
			lines = append(lines, "without CA key or tokens")
		}
	}
	for _, n := range all.GetNodes() {
		lines = append(lines, fmt.Sprintf("node %s: %s", n.GetDescription().GetHostname(), n.GetRole()))
	}
	for _, s := range all.GetServices() {
		lines = append(lines, fmt.Sprintf("service %s %v", s.GetSpec().GetAnnotations().GetName(), s.GetSpec().GetAnnotations().GetLabels()))
	}
	for _, n := range all.GetNetworks() {
		lines = append(lines, "network "+n.GetSpec().GetAnnotations().GetName())
	}
	for _, s := range all.GetSecrets() {
		lines = append(lines, fmt.Sprintf("secret %s: %s", s.GetSpec().GetAnnotations().GetName(), s.GetSpec().GetData()))
	}
	for _, c := range all.GetConfigs() {
		lines = append(lines, fmt.Sprintf("config %s: %s", c.GetSpec().GetAnnotations().GetName(), c.GetSpec().GetData()))
	}
	lines = append(lines, fmt.Sprintf("%d tasks, %d raft members", len(all.GetTasks()), len(m.State.GetMembership().GetMembers())))
	slices.Sort(lines)
	return lines
}

func TestRead_returnsTheWholeStateAndChangesNothing(t *testing.T) {
	for version, special := range map[string][]string{
		"20.10": {"10.129.0.11:2377", "cluster with 6 network keys, 1 unlock keys"},
		"28":    {"10.128.0.11:2377", "cluster with 6 network keys, 0 unlock keys"},
	} {
		t.Run(version, func(t *testing.T) {
			dir, key := copyOf(t, version)
			before := content(t, dir)
			m, err := dockerstate.Read(dir, key)
			if err != nil {
				t.Fatal(err)
			}
			want := append(special, "2 tasks, 2 raft members", "config old: listen 80", "network back", "network bridge", "network host", "network ingress",
				"node n1: MANAGER", "node n2: MANAGER", "secret password: very secret", "service web map[last:yes]", "term 2, entry 47")
			slices.Sort(want)
			if diff := cmp.Diff(want, summary(m)); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
			if diff := cmp.Diff(before, content(t, dir)); diff != "" {
				t.Errorf("the directory has changed:\n%s", diff)
			}
		})
	}
}

func TestRead_saysWhyItRefusesADirectory(t *testing.T) {
	remove := func(names ...string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			for _, name := range names {
				if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	write := func(name, text string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, test := range map[string]struct {
		change func(t *testing.T, dir string)
		want   string
	}{
		"not a swarm's": {remove("certificates"), "is not the swarm directory of a Docker Engine"},
		"a worker's":    {remove("raft"), "belongs to a worker"},
		"Docker 1.12": {func(t *testing.T, dir string) {
			if err := os.Rename(filepath.Join(dir, "raft/wal-v3-encrypted"), filepath.Join(dir, "raft/wal-v3")); err != nil {
				t.Fatal(err)
			}
		}, "was written by Docker Engine 1.12"},
		"in use": {func(t *testing.T, dir string) {
			lock, err := fileutil.TryLockFile(filepath.Join(dir, logFile), os.O_WRONLY, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { lock.Close() })
		}, "stop it first"},
		"FIPS": {func(t *testing.T, dir string) {
			csr, _, err := ca.NewRequest()
			if err != nil {
				t.Fatal(err)
			}
			chain, err := catest.Root(t).Sign(csr, ca.Subject{NodeID: "n", ClusterID: "FIPS.c", Role: swarmv1.NodeRole_MANAGER}, 0)
			if err != nil {
				t.Fatal(err)
			}
			write("certificates/swarm-node.crt", string(chain))(t, dir)
		}, "only admits nodes in FIPS mode"},
		"damaged key":         {write("certificates/swarm-node.key", "x"), "swarm-node.key is damaged"},
		"damaged addresses":   {write("docker-state.json", "{"), "docker-state.json is damaged"},
		"damaged snapshot":    {write(snapFile, "x"), ".snap is damaged"},
		"no snapshot":         {remove(snapFile), ""},
		"no log for snapshot": {write(logFile, ""), "doesn't name its manager"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, _ := copyOf(t, "28")
			test.change(t, dir)
			_, err := dockerstate.Read(dir, nil)
			if test.want == "" && err == nil {
				return
			}
			if err == nil || test.want == "" || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
		})
	}
}

func TestRead_needsTheUnlockKeyOfALockedSwarm(t *testing.T) {
	dir, _ := copyOf(t, "20.10")
	if _, err := dockerstate.Read(dir, nil); !errors.Is(err, ca.ErrLocked) {
		t.Errorf("without a key: got error %v, want ErrLocked", err)
	}
	if _, err := dockerstate.Read(dir, ca.NewUnlockKey()); !errors.Is(err, ca.ErrWrongKey) {
		t.Errorf("with another key: got error %v, want ErrWrongKey", err)
	}
}

// A damaged file gives an error. Only where the log ends, a record may be missing, as after a power cut.
func TestRead_noticesDamage(t *testing.T) {
	dir, _ := copyOf(t, "28")
	intact, err := dockerstate.Read(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := summary(intact)
	for _, name := range []string{logFile, snapFile} {
		path := filepath.Join(dir, name)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(text); at += 1 + at/30 {
			broken := slices.Clone(text)
			broken[at] ^= 1 << (at % 8)
			if err := os.WriteFile(path, broken, 0o600); err != nil {
				t.Fatal(err)
			}
			m, err := dockerstate.Read(dir, nil)
			if err == nil && m.Torn && m.Index >= intact.Index-1 {
				continue // the last entry was not known to be committed
			}
			if err == nil && !slices.Equal(summary(m), want) {
				t.Errorf("byte %d of %s: not noticed:\n%s", at, name, cmp.Diff(want, summary(m)))
			}
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRead_acceptsATornEnd(t *testing.T) {
	dir, _ := copyOf(t, "28")
	path := filepath.Join(dir, logFile)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, text[:len(text)-100], 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := dockerstate.Read(dir, nil)
	if err != nil || !m.Torn || m.Index != 46 {
		t.Errorf("%+v, %v", m, err)
	}
}
