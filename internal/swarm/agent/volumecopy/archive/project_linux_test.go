package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// tarOf returns an archive of "dir/", "file=content", "link>target" and "fifo|". Those after "-" are not supplied.
func tarOf(t *testing.T, entries string) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	if !strings.HasPrefix(entries, "-./") {
		entries = "./ " + entries
	}
	for text := range strings.FieldsSeq(entries) {
		text, isData := strings.CutPrefix(text, "-")
		text, content, _ := strings.Cut(text, "=")
		h := &tar.Header{Mode: 0o750, Uid: 7, Gid: 8, ModTime: time.Unix(1000, 0), Size: int64(len(content))}
		if h.Name, h.Linkname, _ = strings.Cut(text, ">"); h.Linkname != "" {
			h.Typeflag = tar.TypeSymlink
		}
		if strings.HasSuffix(text, "|") {
			h.Typeflag = tar.TypeFifo
		}
		if !isData {
			h.PAXRecords = map[string]string{volumestatus.SuppliedRecord: "1"}
		}
		must(t, w.WriteHeader(h))
		_, err := w.Write([]byte(content))
		must(t, err)
	}
	must(t, w.Close())
	return out.Bytes()
}

// enterVolume fills a volume, and makes it the working directory.
func enterVolume(t *testing.T, entries string) {
	if os.Getuid() != 0 {
		t.Skip("this test needs root")
	}
	p := Project{Destination: Destination{Dir: t.TempDir()}}
	must(t, p.Stage(t.Context(), bytes.NewReader(tarOf(t, entries))))
	t.Chdir(filepath.Join(p.Dir, TreeName))
}

func wantMerge(t *testing.T, entries, want, wantKept string) {
	t.Helper()
	p := Project{Destination: Destination{Dir: t.TempDir(), Volume: "."}, OnlySupplied: true}
	must(t, p.Stage(t.Context(), bytes.NewReader(tarOf(t, entries))))
	kept, err := p.Merge(t.Context())
	must(t, err)
	var got []string
	must(t, filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		content, _ := os.ReadFile(name)
		target, _ := os.Readlink(name)
		suffixes := map[fs.FileMode]string{0: "=" + string(content), fs.ModeDir: "/", fs.ModeSymlink: ">" + target}
		got = append(got, name+suffixes[d.Type()])
		return err
	}))
	if strings.Join(got[1:], " ") != want || strings.Join(kept, " ") != wantKept {
		t.Errorf("got %v and kept %v, want [%s] and [%s]", got[1:], kept, want, wantKept)
	}
}

func TestMerge_followsTheProject(t *testing.T) {
	enterVolume(t, "a=1 b=1 c/ c/x=1 d=1 e/ e/x=1 l>a -data=1 later=1")
	wantMerge(t, "a=2 c=2 d/ d/x=2 l>c -data=2 -later=2 -m/ -m/x=2 -n/ n/x=2",
		"a=2 c=2 d/ d/x=2 data=1 l>c later=1 n/ n/x=2", "")
}

func TestMerge_replacesAnUntouchedSeedOnlyByASuppliedFile(t *testing.T) {
	enterVolume(t, "-conf=1 -photo=1 -rows=1")
	must(t, os.WriteFile("rows", []byte("w"), 0o600))
	wantMerge(t, "conf=2 rows=2", "conf=2 photo=1 rows=w", "rows")
}

func TestMerge_keepsWhatContainersHaveWritten(t *testing.T) {
	enterVolume(t, "a=1 b=1 c=1 d/ d/x=1 e=1 f/ same=1")
	write := func(name string) error { return os.WriteFile(name, []byte("w"), 0o600) }
	must(t, errors.Join(write("a"), write("b"), write("d/y"), write("new"), write("same"), os.Rename("c", "moved"),
		os.Chown("e", 1, 1), os.Chmod("e", 0o600), os.Remove("f"), os.Symlink("d", "f")))
	wantMerge(t, "a=2 e=2 f/ f/z=2 new=2 same=w", "a=w b=w d/ d/y=w e=2 f>d moved=1 new=w same=w", "a f new")
}

func TestMerge_keepsAttributesAndUnchangedFiles(t *testing.T) {
	enterVolume(t, "a/ a/x=1")
	var before, st unix.Stat_t
	must(t, unix.Stat("a/x", &before))
	wantMerge(t, "a/ a/x=1 a/y/ a/y/z=1", "a/ a/x=1 a/y/ a/y/z=1", "")
	for _, name := range []string{".", "a/y", "a/y/z", "a/x"} {
		must(t, unix.Stat(name, &st))
		if st.Uid != 7 || st.Gid != 8 || st.Mode&0o777 != 0o750 || st.Mtim.Sec != 1000 {
			t.Errorf("%s has %+v", name, st)
		}
	}
	if st.Ino != before.Ino {
		t.Error("an unchanged file was replaced")
	}
}

func TestMerge_keepsOwnersAndModesOnlyInData(t *testing.T) {
	for want, root := range map[[2]uint32]string{{2000, 0o600}: "-./ ", {7, 0o750}: ""} {
		enterVolume(t, "a=1")
		must(t, errors.Join(os.Chown("a", 2000, 2000), os.Chmod("a", 0o600)))
		wantMerge(t, root+"a=2", "a=2", "")
		var st unix.Stat_t
		must(t, unix.Stat("a", &st))
		if [2]uint32{st.Uid, st.Mode & 0o777} != want {
			t.Errorf("root %q: got the owner %d and the mode %o", root, st.Uid, st.Mode)
		}
	}
}

func TestStage_refusesInvalidArchivesAndLeavesTheReserve(t *testing.T) {
	enterVolume(t, "")
	outside, whole := t.TempDir(), tarOf(t, "a=1")
	invalid := [][]byte{nil, whole[:len(whole)-512], whole[:len(whole)-1024]}
	for _, entries := range []string{"../a=1", "a/b=1", "a|", "l>" + outside + " l/a=1", "l>" + outside + "/a l=1"} {
		invalid = append(invalid, tarOf(t, entries))
	}
	for i, data := range invalid {
		err := Project{Destination: Destination{Dir: t.TempDir()}}.Stage(t.Context(), bytes.NewReader(data))
		if written, _ := os.ReadDir(outside); err == nil || len(written) > 0 {
			t.Errorf("archive %d: error %v, outside %v", i, err, written)
		}
	}
	err := Project{Destination: Destination{Dir: t.TempDir(), Reserve: 1 << 60}}.Stage(t.Context(), bytes.NewReader(whole))
	if !errors.Is(err, ErrNoRoom) {
		t.Errorf("without room: %v", err)
	}
}
