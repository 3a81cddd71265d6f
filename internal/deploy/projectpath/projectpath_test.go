package projectpath_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/deploy/projectpath"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestContains_staysWithinOneDirectory(t *testing.T) {
	for pair, want := range map[[2]projectpath.Key]bool{
		{".", "data"}: true, {"data", "data/db"}: true, {"~", "~/x"}: true, {"..", "../x"}: true, {".", "..x"}: true,
		{"data", "database"}: false, {".", "../x"}: false, {".", "~/x"}: false, {"..", "../../x"}: false, {".", ".."}: false,
	} {
		if pair[0].Contains(pair[1]) != want {
			t.Errorf("%s contains %s: want %t", pair[0], pair[1], want)
		}
	}
}

func TestVolumeName_neverChangesAndTellsPathsApart(t *testing.T) {
	if got := projectpath.VolumeName("shop", "data"); got != "shop_data-3a6eb079" {
		t.Errorf("got %s", got)
	}
	if projectpath.VolumeName("shop", "a/b") == projectpath.VolumeName("shop", "a-b") {
		t.Error("two paths have one volume")
	}
}

func TestPack_sendsTheSeedOnlyOnceAndNeverHalfChanged(t *testing.T) {
	disk := fstest.MapFS{
		"app/main.py": {Data: []byte("1")}, "app/rows": {Data: []byte("1")}, "app/db/page": {},
		"app/link": {Mode: fs.ModeSymlink, Data: []byte("rows")}, "app/socket": {Mode: fs.ModeSocket},
	}
	f := &projectpath.Files{
		Key: "app", FS: disk, Name: "app", Mounted: []projectpath.Key{"app"}, Missing: []projectpath.Key{"app/logs"},
		IsSupplied: func(k projectpath.Key) bool { return k == "app/main.py" },
		IsApart:    func(k projectpath.Key) bool { return k == "app/db" },
	}
	planned, err := f.Scan()
	if err != nil {
		t.Fatal(err)
	}
	for withSeed, want := range map[bool]string{true: "[./ db/ linkrows main.py1 rows logs/1]", false: "[./ main.py1 logs/1]"} {
		var archive bytes.Buffer
		if err := f.Pack(&archive, withSeed, planned); err != nil {
			t.Fatal(err)
		}
		var got []string
		r := tar.NewReader(&archive)
		for h, err := r.Next(); err == nil; h, err = r.Next() {
			got = append(got, h.Name+h.Linkname+h.PAXRecords[volumestatus.SuppliedRecord])
		}
		if fmt.Sprint(got) != want {
			t.Errorf("with the seed %t: got %v, want %s", withSeed, got, want)
		}
	}
	disk["app/rows"].Data = []byte("12")
	if f.Pack(io.Discard, true, planned) == nil || f.Pack(io.Discard, false, planned) != nil {
		t.Error("a changed seed must fail only the archive that has it")
	}
}

func TestTracked_hasTheFilesOfTheWholeRepository(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	dir := composetest.Write(t, map[string]string{"src/main.py": "", "ops/conf/a b": "", "ops/data/rows": ""})
	for _, args := range [][]string{{"init"}, {"add", "src", "ops/conf"}} {
		if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	got, err := projectpath.Tracked(t.Context(), filepath.Join(dir, "ops"))
	if !got["../src/main.py"] || !got["conf"] || !got["conf/a b"] || got["data"] {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := projectpath.Tracked(t.Context(), composetest.Write(t, map[string]string{".git": "broken"})); err == nil {
		t.Error("a repository that Git cannot read counts as none")
	}
}

func FuzzConfirmed(f *testing.F) {
	f.Add(`{"Root":{"Dir":"/srv"},"Places":{"data":{"Source":"/srv/data"}}}`, "/srv/data")
	f.Add(`{"Places":{"data/a":{"Source":"shop_data-3a6eb079","Subpath":"a"}}}`, "shop_data-3a6eb079")
	f.Add(`{"Places":{"data":{"Source":"shop_data-3a6eb079","Subpath":"../a"}}}`, "shop_data-3a6eb079")
	f.Add(`{"Places":{"data":{"Source":"blog_db"}}}`, "blog_db")
	f.Fuzz(func(t *testing.T, label, volume string) {
		var spec swarm.ServiceSpec
		spec.Labels = map[string]string{projectpath.Label: label}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume}}}
		got := projectpath.Confirmed("shop", spec)
		if got.Root != nil {
			t.Errorf("got the root %v", got.Root)
		}
		for _, place := range got.Places {
			if !strings.HasPrefix(place.Source, "shop_") || !filepath.IsLocal("./"+place.Subpath) {
				t.Errorf("got %v", place)
			}
		}
	})
}
