//go:build linux

package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func licenses(t *testing.T, dir string) (string, error) {
	t.Helper()
	script, err := filepath.Abs("licenses.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestLicenses_coverGoModulesAndEmbeddedFiles(t *testing.T) {
	got, err := licenses(t, "..")
	if err != nil {
		t.Fatalf("%v\n%s", err, got[max(0, len(got)-500):])
	}
	for _, want := range []string{"==== Go go1.", "==== go.etcd.io/raft/v3@", ": NOTICE ====", "The xterm.js authors"} {
		if !strings.Contains(got, want) {
			t.Errorf("the licences lack %q", want)
		}
	}
	if strings.Contains(got, "==== gotest.tools/gotestsum") {
		t.Error("the licences include a tool that is not linked")
	}
}

func TestLicenses_failForAModuleWithoutOne(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":           "module program\ngo 1.26\nrequire example.com/bare v1.0.0\nreplace example.com/bare => ./bare\n",
		"cmd/skep/main.go": "package main\nimport _ \"example.com/bare\"\nfunc main() {}\n",
		"bare/go.mod":      "module example.com/bare\n",
		"bare/bare.go":     "package bare\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := licenses(t, dir)
	if want := "example.com/bare@v1.0.0 has no licence"; err == nil || !strings.Contains(got, want) {
		t.Errorf("got %v, want a failure with %q", err, want)
	}
}
