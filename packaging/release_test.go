//go:build linux

package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// repository creates a repository with the tag v1.0.0. Its build.sh only copies one file, so go and zip are stubs.
const repository = `
mkdir -p packaging internal/lib/version bin stubs
cp "$RELEASE_SCRIPT" packaging/
cat >packaging/build.sh <<'END'
#!/bin/sh
mkdir "$1" && cp "$(dirname "$0")/../content" "$1/skep.deb" && exit "${BUILD_STATUS:-0}"
END
touch stubs/go stubs/zip
chmod +x packaging/*.sh stubs/*
echo 'const Version = "1.0.0"' >internal/lib/version/version.go
echo tagged >content
git init -q
git config user.name test
git config user.email test@example.com
git commit -q --allow-empty -m first
git add .
git commit -q -m second
git tag -m release v1.0.0
`

// inRepository runs a shell script in a new repository.
func inRepository(t *testing.T, script string) (output string) {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	release, err := filepath.Abs("release.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", repository+script)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=" + cmd.Dir + "/stubs:" + os.Getenv("PATH"), "RELEASE_SCRIPT=" + release}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestRelease_buildsTheTagAndNotTheWorkingTree(t *testing.T) {
	got := inRepository(t, `
		echo newer | tee content >internal/lib/version/version.go
		git commit -q -a -m third
		packaging/release.sh v1.0.0 bin/release >/dev/null
		ls -A bin
		cd bin/release
		cat skep.deb
		sha256sum --check SHA256SUMS`)
	if want := "release\ntagged\nskep.deb: OK\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRelease_failsWithAReasonAndWritesNothing(t *testing.T) {
	for _, c := range []struct{ name, prepare, tag, want string }{
		{"no tag", "", "", "name a tag"},
		{"no clone", "rm -rf .git", "v1.0.0", "not a git checkout"},
		{"a missing tag", "", "v2.0.0", "has no tag v2.0.0"},
		{"a branch", "git tag -d v1.0.0; git branch v1.0.0", "v1.0.0", "has no tag v1.0.0"},
		{"another version", "git tag v2.0.0", "v2.0.0", `has version.Version "1.0.0"`},
		{"an old tag", "git tag v0.1.0 HEAD~", "v0.1.0", "older than this command"},
		{"a used directory", "mkdir bin/release; touch bin/release/old", "v1.0.0", "is not empty"},
		{"a failed build", "export BUILD_STATUS=1", "v1.0.0", "the build of v1.0.0 failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := inRepository(t, c.prepare+`
				find bin >before
				if packaging/release.sh '`+c.tag+`' bin/release; then exit 1; fi
				find bin | diff before -`)
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q in it", got, c.want)
			}
		})
	}
}
