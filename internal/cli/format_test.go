package cli

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// content returns all files below dir with their content.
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

func TestSkep_refusesDirectoriesOfANewerVersionAndChangesNothing(t *testing.T) {
	state, run := t.TempDir(), t.TempDir()
	if err := os.CopyFS(state, os.DirFS("../swarm/node/testdata/v1")); err != nil {
		t.Fatal(err)
	}
	for dir, header := range map[string]string{state: "skep state 2 0.4.0\n", run: "skep run 2\n"} {
		if err := os.WriteFile(filepath.Join(dir, "format"), []byte(header), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stateBefore, runBefore := content(t, state), content(t, run)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // ends servers that are not refused
	defer cancel()
	server := " --host unix:///dev/null/skep --state-dir "
	for line, dir := range map[string]string{
		"daemon --engine tcp://127.0.0.1:1" + server + state:                        state,
		"daemon --engine tcp://127.0.0.1:1 --run-dir " + run + server + t.TempDir(): run,
		"manage" + server + state + " nodes://127.0.0.1:1":                          state,
		"recover --apply --state-dir " + state:                                      state,
		"restore --state-dir " + state + " ../node/testdata/v1.backup":              state,
	} {
		var out, errs strings.Builder
		code := Run(ctx, strings.Fields(line), Streams{In: strings.NewReader(""), Out: &out, Err: &errs})
		if code == 0 || !strings.Contains(errs.String(), dir+" has format version 2, and this skep knows only version 1: install a newer skep") {
			t.Errorf("%s: status %d, %s", line, code, errs.String())
		}
	}
	if !maps.Equal(content(t, state), stateBefore) || !maps.Equal(content(t, run), runBefore) {
		t.Error("a directory was changed")
	}
}
