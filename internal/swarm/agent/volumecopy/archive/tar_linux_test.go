package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func exportOf(tb testing.TB, names []string, roots ...string) []byte {
	tb.Helper()
	var out bytes.Buffer
	must(tb, WriteTar(tb.Context(), &out, Contents{Names: names}, roots, Owner{}, tb.Context().Err))
	return out.Bytes()
}

// imported returns the description of the tree of an archive, which it stages below base for a moment.
func imported(t *testing.T, base string, archive []byte, name string) (map[string]string, error) {
	t.Helper()
	dir := filepath.Join(base, "staged")
	must(t, os.Mkdir(dir, 0o700))
	defer func() { must(t, os.RemoveAll(dir)) }()
	if err := Import(t.Context(), bytes.NewReader(archive), map[string]Destination{name: {Dir: dir}}); err != nil {
		return nil, err
	}
	return describe(t, filepath.Join(dir, TreeName)), nil
}

func TestImport_restoresAnExportThatTarOpensToo(t *testing.T) {
	source, other, base := memoryDir(t, ""), memoryDir(t, ""), memoryDir(t, "")
	fillWithEverything(t, source, 3*bufferSize+17)
	single, several := exportOf(t, []string{"a"}, source), exportOf(t, []string{"/srv/b", "a"}, source, other)
	want := describe(t, source)
	delete(want, "/socket")
	for name, archive := range map[string][]byte{"renamed": single, "/srv/b": several} {
		got, err := imported(t, base, archive, name)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", name, err, diff)
		}
	}
	if _, err := imported(t, base, several, "c"); err == nil || !strings.Contains(err.Error(), "/srv/b, a") {
		t.Errorf("import of a volume that the archive lacks: %v", err)
	}
	extract := exec.CommandContext(t.Context(), "tar", "-xp", "--warning=no-timestamp", "-C", other)
	extract.Stdin = bytes.NewReader(single)
	if out, err := extract.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	if got := describe(t, other); got["/large"] != want["/large"] || got["/setuid"] != want["/setuid"] {
		t.Errorf("tar has extracted %v", got)
	}
}

func TestImport_refusesCutsAndDamageAnywhere(t *testing.T) {
	source, base := memoryDir(t, ""), memoryDir(t, "")
	must(t, errors.Join(writeAt(source+"/a", []byte("rows"), 600), writeAt(source+"/b", []byte("more"), 0)))
	whole, want := exportOf(t, []string{"data"}, source), describe(t, source)
	for i := 0; i < len(whole); i += 4 {
		if _, err := imported(t, base, whole[:i], "data"); err == nil {
			t.Fatalf("the first %d of %d bytes were imported", i, len(whole))
		}
		flipped, zeroed := slices.Clone(whole), slices.Clone(whole)
		flipped[i] ^= 1
		clear(zeroed[i:])
		for _, archive := range [][]byte{flipped, zeroed} {
			if got, err := imported(t, base, archive, "data"); err == nil && !cmp.Equal(got, want) {
				t.Fatalf("damage at byte %d was imported: %v", i, got)
			}
		}
	}
}

func TestImport_takesTheArchivesOfTar(t *testing.T) {
	source, base := memoryDir(t, ""), memoryDir(t, "")
	must(t, errors.Join(os.MkdirAll(source+"/a/b", 0o755), writeAt(source+"/a/b/rows", []byte("rows"), 1<<20)))
	_, want, _ := strings.Cut(describe(t, source)["/a/b/rows"], "size=")
	for _, args := range []string{"-c .", "-cz a", "-cS a/b/rows", "-cS --format=pax a", "-c --format=v7 a"} {
		create := exec.CommandContext(t.Context(), "tar", strings.Fields(args)...)
		create.Dir = source
		archive, err := create.Output()
		must(t, err)
		if got, err := imported(t, base, archive, "data"); !strings.HasSuffix(got["/a/b/rows"], want) {
			t.Errorf("tar %s: %v, %v", args, got, err)
		}
		if _, err := imported(t, base, slices.Concat(archive, archive), "data"); err == nil {
			t.Errorf("tar %s: a second archive in the same file was ignored", args)
		}
	}
}

func FuzzImport_writesOnlyInsideItsDirectory(f *testing.F) {
	link := func(kind byte, name, target string) tar.Header {
		return tar.Header{Typeflag: kind, Name: name, Linkname: target}
	}
	for _, entries := range [][]tar.Header{
		{{Name: "../../outside/new"}},
		{link(tar.TypeSymlink, "up", "../../outside"), {Name: "up/new"}},
		{link(tar.TypeSymlink, "up", "../../outside"), {Name: "up/", Typeflag: tar.TypeDir}},
		{link(tar.TypeSymlink, "up", "../../outside/file"), {Name: "up"}},
		{link(tar.TypeSymlink, ".", "../outside"), {Name: "new"}},
		{link(tar.TypeLink, "stolen", "../../outside/file")},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, h := range entries {
			must(f, w.WriteHeader(&h))
		}
		must(f, w.Close())
		f.Add(archive.Bytes())
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		base := memoryDir(t, "size=4m")
		must(t, errors.Join(os.Mkdir(base+"/outside", 0o755), os.Mkdir(base+"/staged", 0o700), writeAt(base+"/outside/file", nil, 0)))
		before := describe(t, base+"/outside")
		_ = Import(t.Context(), bytes.NewReader(archive), map[string]Destination{"data": {Dir: base + "/staged"}})
		if diff := cmp.Diff(before, describe(t, base+"/outside")); diff != "" {
			t.Error(diff)
		}
	})
}

func TestImport_takesPathsThatAreLongerThanASystemCallAllows(t *testing.T) {
	source, base := memoryDir(t, ""), memoryDir(t, "")
	root, err := os.OpenRoot(source)
	must(t, err)
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 200)+"/", 30)
	must(t, errors.Join(root.MkdirAll(deep, 0o755), root.WriteFile(deep+"file", []byte("rows"), 0o644)))
	to := Destination{Dir: base}
	must(t, Import(t.Context(), bytes.NewReader(exportOf(t, []string{"data"}, source)), map[string]Destination{"data": to}))
	result, err := os.OpenRoot(base + "/" + TreeName)
	must(t, err)
	defer result.Close()
	if got, err := result.ReadFile(deep + "file"); string(got) != "rows" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestImport_stagesSeveralVolumesInOneReading(t *testing.T) {
	a, b := memoryDir(t, ""), memoryDir(t, "")
	must(t, errors.Join(writeAt(a+"/rows", []byte("rows"), 3*bufferSize), writeAt(b+"/picture", []byte("cat"), 0)))
	want := Contents{Names: []string{"/srv/a", "b", "other"}, Anonymous: map[string]string{"web.1:/files": "b"}}
	var pipe bytes.Buffer
	must(t, WriteTar(t.Context(), &pipe, want, []string{a, b, b}, Owner{}, t.Context().Err))
	got, whole := ReadContents(&pipe)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	to := map[string]Destination{"/srv/a": {Dir: memoryDir(t, "")}, "b": {Dir: memoryDir(t, "")}}
	must(t, Import(t.Context(), whole, to))
	for name, source := range map[string]string{"/srv/a": a, "b": b} {
		if diff := cmp.Diff(describe(t, source), describe(t, filepath.Join(to[name].Dir, TreeName))); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
	err := Import(t.Context(), bytes.NewReader(exportOf(t, []string{"b"}, b)), to)
	if err == nil || !strings.Contains(err.Error(), "no export of several") {
		t.Errorf("one volume for two destinations: %v", err)
	}
}

func TestImport_keepsTheRootThatAnArchiveLacksAndWarnsOfASingleDirectory(t *testing.T) {
	source, volume := memoryDir(t, ""), memoryDir(t, "")
	must(t, errors.Join(os.MkdirAll(source+"/db/base", 0o755), os.Chmod(source, 0o751), writeAt(source+"/db/rows", nil, 0)))
	must(t, errors.Join(os.Chown(volume, 100999, 100999), os.Chmod(volume, 0o700)))
	type result struct {
		owner, mode uint32
		warns       bool
	}
	for args, want := range map[string]result{
		"-c .":             {100000, 0o751, false},
		"-c db":            {100999, 0o700, true},
		"-cC db base rows": {100999, 0o700, false},
		"-cC db rows":      {100999, 0o700, false},
	} {
		create := exec.CommandContext(t.Context(), "tar", strings.Fields(args)...)
		create.Dir = source
		archive, err := create.Output()
		must(t, err)
		warns := false
		to := Destination{Dir: memoryDir(t, ""), Volume: volume, Owner: Owner{100000, 100000}, Warn: func(string) { warns = true }}
		must(t, Import(t.Context(), bytes.NewReader(archive), map[string]Destination{"data": to}))
		var st syscall.Stat_t
		must(t, syscall.Stat(filepath.Join(to.Dir, TreeName), &st))
		if got := (result{st.Uid, st.Mode & 0o7777, warns}); got != want {
			t.Errorf("tar %s: %+v, want %+v", args, got, want)
		}
	}
}

func TestWriteTar_refusesOwnersThatContainersCannotHave(t *testing.T) {
	source := memoryDir(t, "")
	must(t, writeAt(source+"/rows", nil, 0))
	for id, isFine := range map[int]bool{0: true, 999: false, 100000: true, 165535: true, 165536: false} {
		for _, owner := range [][2]int{{id, 100000}, {100000, id}} {
			must(t, os.Chown(source+"/rows", owner[0], owner[1]))
			exportOf(t, []string{"data"}, source) // without userns-remap
			err := WriteTar(t.Context(), new(bytes.Buffer), Contents{}, []string{source}, Owner{100000, 100000}, t.Context().Err)
			if (err == nil) != isFine {
				t.Errorf("owner %v: %v", owner, err)
			}
		}
	}
}
