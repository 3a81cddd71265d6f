package volumecopy

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func writeNote(t *testing.T, dir, text string) {
	t.Helper()
	must(t, errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/note", []byte(text), 0o640)))
}

func wantNote(t *testing.T, dir, want string) {
	t.Helper()
	if got, err := os.ReadFile(dir + "/note"); string(got) != want {
		t.Errorf("%s has %q (%v), want %q", dir, got, err, want)
	}
}

func replacePath(t *testing.T, v *volume, staged string, fate localvolume.Former) (older string, err error) {
	older, err = v.olderPath(t.Context(), fate)
	if err != nil {
		return "", err
	}
	return older, new(Server).putPath(v, staged, older)
}

func TestReplacePath_deletesOnlyAnUnchangedCopy(t *testing.T) {
	for name, c := range map[string]struct {
		expendable func(lastChange int64) int64
		entries    int
	}{
		"unchanged": {func(n int64) int64 { return n }, 1},
		"changed":   {func(n int64) int64 { return n - 1 }, 2},
		"foreign":   {func(int64) int64 { return 0 }, 2},
	} {
		project := t.TempDir()
		staged := t.TempDir()
		v := &volume{storage: &storage{}, path: project + "/db"}
		writeNote(t, v.path, "former")
		must(t, stageElsewhere(filepath.Dir(v.path), staged))
		writeNote(t, filepath.Join(staged, archive.TreeName), "current")
		size, err := archive.Measure(t.Context(), v.path, nil)
		must(t, err)
		older, err := replacePath(t, v, staged, localvolume.Former{Expendable: c.expendable(size.LastChange)})
		must(t, errors.Join(err, removeStaged(staged)))
		wantNote(t, v.path, "current")
		if entries, _ := os.ReadDir(project); len(entries) != c.entries {
			t.Errorf("%s: the project has %v", name, entries)
		}
		if c.entries == 2 {
			wantNote(t, older, "former")
		}
	}
}

func TestReplacePath_installsASingleFileThatWasReplacedBetweenPasses(t *testing.T) {
	source := t.TempDir()
	target := t.TempDir()
	staged := t.TempDir()
	mountMemory(t, source)
	writeNote(t, source, "first")
	sender := archive.Sender{Root: source + "/note", Work: t.TempDir()}
	must(t, archive.Pipe(t.Context(), staged, 0, func(w io.Writer) error {
		_, err := sender.Send(t.Context(), w)
		return err
	}))
	writeNote(t, source+"/editor", "second")
	must(t, errors.Join(os.Rename(source+"/editor/note", sender.Root), os.Chown(sender.Root, 70, 71), os.Chmod(sender.Root, 0o640)))
	must(t, archive.Pipe(t.Context(), staged, 0, func(w io.Writer) error { return sender.SendLast(t.Context(), w, t.Context().Err) }))
	_, err := replacePath(t, &volume{storage: &storage{}, path: source}, staged, localvolume.Former{})
	wantError(t, err, "cannot replace each other", false)
	_, err = replacePath(t, &volume{storage: &storage{}, path: target + "/note"}, staged, localvolume.Former{})
	var st syscall.Stat_t
	must(t, errors.Join(err, syscall.Stat(target+"/note", &st)))
	wantNote(t, target, "second")
	if st.Uid != 70 || st.Gid != 71 || st.Mode&0o7777 != 0o640 {
		t.Errorf("the file has the owner %d:%d and the mode %o", st.Uid, st.Gid, st.Mode)
	}
}

func TestLocate_findsAnInnerPathWithoutFollowingLinks(t *testing.T) {
	b := standby{current: t.TempDir()}
	m := manifest{Volumes: []string{"/app"}}
	writeNote(t, treeOf(b.current, 0)+"/db", "rows")
	must(t, os.Symlink(t.TempDir(), treeOf(b.current, 0)+"/link"))
	for name, want := range map[string]string{"/app": "0/tree", "/app/db": "0/tree/db", "/app/link": "", "/apple": ""} {
		if _, got := b.locate(m, name); got != want {
			t.Errorf("%s is at %q, want %q", name, got, want)
		}
	}
}
