package volumecopy

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// newDisk returns a mount point with lost+found and some files, each of which has the text.
func newDisk(t *testing.T, text string, names ...string) string {
	disk := t.TempDir()
	mountMemory(t, disk)
	must(t, os.Mkdir(filepath.Join(disk, lostAndFound), 0o700))
	writeFiles(t, disk, text, names...)
	return disk
}

func writeFiles(t *testing.T, dir, text string, names ...string) {
	must(t, os.MkdirAll(dir, 0o700))
	for _, name := range names {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
}

// wantFiles compares the entries of a directory with a text such as "a=new b=new lost+found/".
func wantFiles(t *testing.T, dir, want string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	var got []string
	for _, entry := range entries {
		if entry.IsDir() {
			got = append(got, entry.Name()+"/")
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		must(t, err)
		got = append(got, entry.Name()+"="+string(text))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s has %q, want %q", dir, got, want)
	}
}

func namesInTar(t *testing.T, archive []byte) (names []string) {
	for entries := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return slices.Compact(names)
		}
		must(t, err)
		names = append(names, h.Name)
	}
}

func TestCommitImport_replacesTheEntriesOfAMountPoint(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		saved := t.TempDir()
		writeFiles(t, saved, "new", "b", "c")
		must(t, os.Chown(saved, 70, 71))
		must(t, os.Chmod(saved, 0o750))
		disk := newDisk(t, "old", "a", "b")
		before, err := to.Inspect(t.Context(), disk)
		must(t, err)
		parts := []localvolume.Part{{Name: disk, From: saved, SetsAside: true}}
		must(t, to.stageTar("a", from.tarOf(saved), parts))
		if got := namesInTar(t, to.tarOf(disk)); !slices.Equal(got, []string{"./", "./a", "./b", "./lost+found/", "./"}) {
			t.Errorf("while new data is staged, an export has %q", got)
		}

		older, err := to.CommitImport(t.Context(), "a", parts)
		must(t, err)
		must(t, to.DiscardImport(t.Context(), "a", parts))

		wantFiles(t, disk, ".skep-copies/ b=new c=new lost+found/")
		wantFiles(t, older[disk], "a=old b=old")
		wantFiles(t, filepath.Join(disk, localvolume.CopiesName), filepath.Base(older[disk])+"/")
		var st syscall.Stat_t
		must(t, syscall.Stat(disk, &st))
		if st.Uid != 70 || st.Gid != 71 || st.Mode&0o7777 != 0o750 {
			t.Errorf("the mount point has the owner %d:%d and the mode %o", st.Uid, st.Gid, st.Mode)
		}
		if after, err := to.Inspect(t.Context(), disk); after.Token != before.Token || err != nil {
			t.Errorf("the token has changed from %q to %q: %v", before.Token, after.Token, err)
		}
	})
}

func TestInspect_finishesAMountPointAfterACrashAtAnyStep(t *testing.T) {
	const olderName = "data.older-20000101-000000"
	const outgoing = localvolume.CopiesName + "/" + outgoingPrefix + olderName
	const incoming = localvolume.CopiesName + "/" + localvolume.IncomingName
	renames := [][2]string{
		{"a", outgoing + "/a"},
		{"b", outgoing + "/b"},
		{outgoing, localvolume.CopiesName + "/" + olderName},
		{incoming + "/b", "b"},
		{incoming + "/c", "c"},
	}
	for done := range len(renames) + 1 {
		t.Run(fmt.Sprint(done, " renames"), func(t *testing.T) {
			withMachines(t, func(t *testing.T, _, m *machine) {
				disk := newDisk(t, "old", "a", "b")
				tree := filepath.Join(disk, localvolume.CopiesName, "tree")
				writeFiles(t, tree, "new", "b", "c")
				point, err := openMountPoint(disk)
				must(t, err)
				defer point.close()
				must(t, point.begin(tree, olderName))
				for _, names := range renames[:done] {
					must(t, os.Rename(filepath.Join(disk, names[0]), filepath.Join(disk, names[1])))
				}
				if _, err := localdata.Examine(disk); !errors.Is(err, localdata.ErrHalfReplaced) {
					t.Errorf("a task would start on a part of the data: %v", err)
				}

				m.startDaemon()
				_, err = m.Inspect(t.Context(), disk)
				must(t, err)

				wantFiles(t, disk, ".skep-copies/ b=new c=new lost+found/")
				wantFiles(t, filepath.Join(disk, localvolume.CopiesName), olderName+"/")
				wantFiles(t, filepath.Join(disk, localvolume.CopiesName, olderName), "a=old b=old")
			})
		})
	}
}

func TestFinishEntries_followsNoLinkThatAContainerHasMade(t *testing.T) {
	for _, link := range []string{"", "/" + localvolume.IncomingName, "/" + outgoingPrefix + "x"} {
		disk := newDisk(t, "own", "a")
		host := t.TempDir()
		writeFiles(t, host, "host", "secret")
		writeFiles(t, filepath.Join(host, localvolume.IncomingName), "host", "secret")
		copies := filepath.Join(disk, localvolume.CopiesName)
		must(t, os.MkdirAll(filepath.Join(copies, localvolume.IncomingName), 0o700))
		must(t, os.RemoveAll(copies+link))
		must(t, os.Symlink(host, copies+link))

		if err := finishEntries(disk); err == nil {
			t.Errorf("the link %s was accepted", copies+link)
		}
		wantFiles(t, host, "incoming/ secret=host")
		wantFiles(t, filepath.Join(host, localvolume.IncomingName), "secret=host")
	}
}

func TestInstall_movesABoundVolumeIntoItsDirectoryOnTheTarget(t *testing.T) {
	for name, newPlace := range map[string]func(*testing.T) string{
		"missing":     func(t *testing.T) string { return t.TempDir() + "/srv/db" },
		"mount point": func(t *testing.T) string { return newDisk(t, "") },
	} {
		t.Run(name, func(t *testing.T) {
			withMachines(t, func(t *testing.T, from, to *machine) {
				source := t.TempDir()
				target := newPlace(t)
				writeNote(t, source, "rows")
				from.options = map[string]string{"type": "none", "o": "bind", "device": source}
				to.options = map[string]string{"type": "none", "o": "bind", "device": target}
				must(t, os.MkdirAll(to.dataDir(), 0o755))

				must(t, to.copyFrom(from.Node, "a"))
				must(t, to.install("a"))

				wantNote(t, target, "rows")
				wantFiles(t, to.dataDir(), "")
				to.wantStaged(0)
				if exists(filepath.Join(target, localvolume.CopiesName)) {
					t.Error("the directory for copies has stayed, although it has none")
				}
			})
		})
	}
}

func TestUsage_ofAMountPointDoesNotChangeWhenDataIsStaged(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		disk := newDisk(t, "old", "a")
		before, err := to.Usage(t.Context(), disk, 0)
		must(t, err)
		must(t, to.stageTar("a", from.tarOf("data"), []localvolume.Part{{Name: disk, From: "data", SetsAside: true}}))
		after, err := to.Usage(t.Context(), disk, 0)
		must(t, err)
		if after.LastChange != before.LastChange || after.Files != before.Files {
			t.Errorf("it was %+v, and is %+v", before, after)
		}
	})
}
