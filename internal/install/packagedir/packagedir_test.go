package packagedir

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func dirWith(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestFind_takesTheFirstDirectoryWithPackages(t *testing.T) {
	const version = "0.5.0~20270105062013.21d07e2c"
	deb := "skep_" + version + "_arm64.deb"
	rpm := "skep-" + version + "-1.x86_64.rpm"
	dir := dirWith(t, deb, rpm, "skep_"+version+"_linux_amd64.tar.gz", "skep-image-amd64.tar", "other_1.0_amd64.deb")
	set, err := Find(filepath.Join(dir, "missing"), dirWith(t, "skep"), dir, dirWith(t, "skep_0.6.0_amd64.deb"))
	if err != nil {
		t.Fatal(err)
	}
	want := map[Kind]string{{Deb, "arm64"}: filepath.Join(dir, deb), {RPM, "x86_64"}: filepath.Join(dir, rpm)}
	if set.Version != version || !maps.Equal(set.Files, want) {
		t.Errorf("got %+v", set)
	}
}

func TestFind_saysWhatIsWrongWithADirectory(t *testing.T) {
	for want, dir := range map[string]string{
		"build them with make packages":    dirWith(t),
		"packages of both 0.4.0 and 0.5.0": dirWith(t, "skep_0.4.0_amd64.deb", "skep_0.5.0_arm64.deb"),
		"read the directory":               filepath.Join(dirWith(t, "file"), "file"),
	} {
		_, err := Find(dir)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}
}

func TestCompare_putsCommitsBeforeTheirRelease(t *testing.T) {
	ordered := []Version{"0.4.0", "0.5.0~20261231235959.ffffffff", "0.5.0~20270105062013.21d07e2c", "0.5.0", "0.5.1", "0.10.0"}
	for i, a := range ordered {
		for j, b := range ordered {
			if got := a.Compare(b); got != cmp.Compare(i, j) {
				t.Errorf("%s compared with %s is %d", a, b, got)
			}
		}
	}
}
