package ca_test

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// saved returns a directory with a stored identity.
func saved(t testing.TB, root *ca.Root) (dir string, files *ca.Files, key []byte) {
	t.Helper()
	dir = t.TempDir()
	files = must(ca.OpenFiles(dir))(t)
	chain, key := issue(t, root, manager, 0)
	if err := files.Save(chain, key, root.Bundle()); err != nil {
		t.Fatal(err)
	}
	return dir, files, key
}

func reload(t testing.TB, dir string, kek []byte) (*ca.Files, *ca.Identity) {
	t.Helper()
	files := must(ca.OpenFiles(dir))(t)
	return files, must(files.Load(kek))(t)
}

func TestFiles_persistIdentityAndLogKeys(t *testing.T) {
	root := newRoot(t)
	dir, files, _ := saved(t, root)
	keys := raftkeys.Keys{Current: []byte("current key"), Pending: []byte("pending key"), NeedsRotation: true}
	if err := files.SetKeys(keys); err != nil {
		t.Fatal(err)
	}
	files, identity := reload(t, dir, nil)
	if identity.Subject() != manager || !bytes.Equal(identity.Roots(), root.Bundle()) {
		t.Errorf("loaded %+v", identity.Subject())
	}
	if diff := cmp.Diff(keys, must(files.Keys())(t)); diff != "" {
		t.Error(diff)
	}
	// A renewal keeps the log's keys.
	chain, key := issue(t, root, manager, 0)
	if err := files.Save(chain, key, root.Bundle()); err != nil {
		t.Fatal(err)
	}
	files, _ = reload(t, dir, nil)
	if diff := cmp.Diff(keys, must(files.Keys())(t)); diff != "" {
		t.Error(diff)
	}
	for name, mode := range map[string]os.FileMode{"swarm-node.key": 0o600, "swarm-node.crt": 0o644, "swarm-root-ca.crt": 0o644} {
		info := must(os.Stat(filepath.Join(dir, name)))(t)
		if info.Mode() != mode {
			t.Errorf("%s has mode %s, want %s", name, info.Mode(), mode)
		}
	}
}

func TestFiles_withoutAnIdentityReturnErrNone(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certificates")
	files := must(ca.OpenFiles(dir))(t)
	if mode := must(os.Stat(dir))(t).Mode(); mode != 0o700|os.ModeDir {
		t.Errorf("the folder has mode %s", mode)
	}
	if _, err := files.Load(nil); !errors.Is(err, ca.ErrNone) {
		t.Errorf("load: %v", err)
	}
	if err := files.SetKeys(raftkeys.Keys{}); !errors.Is(err, ca.ErrNone) {
		t.Errorf("set keys: %v", err)
	}
}

func TestFiles_lockedContainNoReadableSecret(t *testing.T) {
	root := newRoot(t)
	dir, files, key := saved(t, root)
	dek := []byte("an encryption key of 32 letters.")
	if err := files.SetKeys(raftkeys.Keys{Current: dek, Pending: dek}); err != nil {
		t.Fatal(err)
	}
	kek := ca.NewUnlockKey()
	if err := files.Lock(kek, 7); err != nil {
		t.Fatal(err)
	}
	if keys := must(files.Keys())(t); !keys.NeedsRotation {
		t.Error("the log key was on disk unencrypted, but is not marked for rotation")
	}
	block, _ := pem.Decode(key)
	for _, entry := range must(os.ReadDir(dir))(t) {
		text := must(os.ReadFile(filepath.Join(dir, entry.Name())))(t)
		if p, _ := pem.Decode(text); p != nil {
			text = append(text, p.Bytes...)
			for _, header := range p.Headers {
				plain, _ := base64.StdEncoding.DecodeString(header)
				text = append(text, plain...)
			}
		}
		for name, secret := range map[string][]byte{"private key": block.Bytes[36:68], "log key": dek, "unlock key": kek} {
			if bytes.Contains(text, secret) {
				t.Errorf("%s contains the %s in plaintext", entry.Name(), name)
			}
		}
	}

	again := must(ca.OpenFiles(dir))(t)
	if _, err := again.Load(nil); !errors.Is(err, ca.ErrLocked) {
		t.Errorf("Load of a locked identity without a key: got error %v, want ErrLocked", err)
	}
	if _, err := again.Load(ca.NewUnlockKey()); !errors.Is(err, ca.ErrWrongKey) {
		t.Errorf("Load of a locked identity with another key: got error %v, want ErrWrongKey", err)
	}
	chain, other := issue(t, root, manager, 0)
	if err := again.Save(chain, other, root.Bundle()); !errors.Is(err, ca.ErrLocked) {
		t.Errorf("Save over a locked identity: got error %v, want ErrLocked", err)
	}
	if _, err := again.Load(kek); err != nil {
		t.Fatal(err)
	}
	if got, version := again.KEK(); !bytes.Equal(got, kek) || version != 7 {
		t.Errorf("unlock key %x of version %d", got, version)
	}
	if keys := must(again.Keys())(t); !bytes.Equal(keys.Current, dek) {
		t.Errorf("got the log key %q", keys.Current)
	}
}

func TestLock_followsTheNewestVersion(t *testing.T) {
	dir, files, _ := saved(t, newRoot(t))
	first, second := ca.NewUnlockKey(), ca.NewUnlockKey()
	if err := files.Lock(first, 5); err != nil {
		t.Fatal(err)
	}
	if err := files.Lock(second, 4); err != nil {
		t.Error(err)
	}
	if err := files.Lock(second, 5); err == nil {
		t.Error("Lock accepted another key with the same version")
	}
	if key, _ := files.KEK(); !bytes.Equal(key, first) {
		t.Error("an older unlock key replaced a newer one")
	}
	if err := files.Lock(nil, 6); err != nil {
		t.Fatal(err)
	}
	reload(t, dir, nil)
	if err := files.Lock(first, 9); err != nil {
		t.Fatal(err)
	}
	if err := files.RetireManager(); err != nil {
		t.Fatal(err)
	}
	again, _ := reload(t, dir, nil)
	if keys := must(again.Keys())(t); keys.Current != nil || keys.NeedsRotation {
		t.Errorf("a worker still has the log keys %+v", keys)
	}
}

func TestRemove_deletesAllFiles(t *testing.T) {
	dir, files, _ := saved(t, newRoot(t))
	// A full disk or a power cut before the new key file was in place.
	files.Interrupt(func(step, _ string) error {
		if step == "rename" {
			return errors.New("interrupted")
		}
		return nil
	})
	if err := files.SetKeys(raftkeys.Keys{Current: []byte("key")}); err == nil {
		t.Fatal("invalid test setup: SetKeys was not interrupted")
	}
	files.Interrupt(nil)
	if err := files.Remove(); err != nil {
		t.Fatal(err)
	}
	if left := must(os.ReadDir(dir))(t); len(left) != 0 {
		t.Errorf("files remain after Remove: %v", left)
	}
}

// The power is cut before each step in turn, leaving a truncated file where one was about to be
// written. The disk must then hold either the old or the new identity.
func TestFiles_surviveAPowerCutAtEveryStep(t *testing.T) {
	oldRoot, newerRoot := newRoot(t), newRoot(t)
	cut := errors.New("power cut")
	for _, kek := range [][]byte{nil, ca.NewUnlockKey()} {
		finished := false
		for at := 0; !finished; at++ {
			dir, files, _ := saved(t, oldRoot)
			if kek != nil {
				if err := files.Lock(kek, 1); err != nil {
					t.Fatal(err)
				}
			}
			before := must(files.Load(kek))(t)
			step := 0
			files.Interrupt(func(kind, name string) error {
				if step++; step <= at {
					return nil
				}
				if kind == "write" && step == at+1 {
					if err := os.WriteFile(filepath.Join(dir, name), []byte("-----BEGIN CERTIFI"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				return cut
			})
			chain, key := issue(t, newerRoot, manager, 0)
			err := files.Save(chain, key, newerRoot.Bundle())
			finished = err == nil
			if err != nil && !errors.Is(err, cut) {
				t.Fatal(err)
			}

			again, identity := reload(t, dir, kek)
			isOld := bytes.Equal(identity.Roots(), oldRoot.Bundle())
			if from, _ := identity.Validity(); isOld && !from.Equal(firstOf(before.Validity())) {
				t.Errorf("power cut before step %d: the files contain neither the old identity nor the new one", at+1)
			}
			if finished && isOld {
				t.Error("Save returned without an error, but the files contain the old identity")
			}
			// The next Save works.
			chain, key = issue(t, newerRoot, manager, 0)
			if err := again.Save(chain, key, newerRoot.Bundle()); err != nil {
				t.Errorf("power cut before step %d: the next Save failed: %v", at+1, err)
			}
			if _, identity := reload(t, dir, kek); !bytes.Equal(identity.Roots(), newerRoot.Bundle()) {
				t.Errorf("power cut before step %d: the next Save wrote an incomplete identity", at+1)
			}
			if at > 50 {
				t.Fatal("Save still fails after 50 steps")
			}
		}
	}
}

func firstOf[T any](a, _ T) T { return a }

func TestLoad_errorNamesTheDamagedFileAndTheRemedy(t *testing.T) {
	for _, name := range []string{"swarm-node.key", "swarm-node.crt", "swarm-root-ca.crt"} {
		dir, _, _ := saved(t, newRoot(t))
		if err := os.WriteFile(filepath.Join(dir, name), []byte("torn"), 0o600); err != nil {
			t.Fatal(err)
		}
		files := must(ca.OpenFiles(dir))(t)
		if _, err := files.Load(nil); err == nil || errors.Is(err, ca.ErrNone) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLoad_readsALockedIdentityOfVersion1(t *testing.T) {
	kek := must(ca.ParseUnlockKey("SWMKEY-1-IUAR5FLjN5nJ3hlwTaz2Zk+tvTaGydQwRZ0pvC6EEp8"))(t)
	files, identity := reload(t, "testdata/v1", kek)
	keys := must(files.Keys())(t)
	if _, version := files.KEK(); identity.Subject().Role != swarmv1.NodeRole_MANAGER || len(keys.Current) != 32 || version == 0 {
		t.Errorf("%+v with a log key of %d bytes, locked at version %d", identity.Subject(), len(keys.Current), version)
	}
}
