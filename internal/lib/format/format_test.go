package format_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/format"
)

func TestCheck_refusesNewerVersionsOfTheSameKind(t *testing.T) {
	for _, tc := range []struct{ found, want string }{
		{"skep backup 1\n", ""},
		{"skep backup 2\n\x00\xff", ""},
		{"skep backup 3\n\x00\xff", "swarm.backup has format version 3, and this skep knows only version 2: install a newer skep"},
		{"skep backup 10 1.4.0\nrest", "swarm.backup has format version 10, and this skep knows only version 2: install a newer skep (1.4.0 or later)"},
		{"skep hub 3", ""},
		{"", ""},
	} {
		err := format.Check("swarm.backup", tc.found, "skep backup 2\n")
		if tc.want == "" && err == nil {
			continue
		}
		if err == nil || err.Error() != tc.want || !errors.Is(err, format.ErrNewer) {
			t.Errorf("%q: %v", tc.found, err)
		}
	}
}

func TestCheckDir_readsTheFormatFile(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(format.CheckDir(dir, "skep state 1"), format.CheckDir(filepath.Join(dir, "missing"), "skep state 1")); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]string{
		"skep state 1\n":       "",
		"skep state 2 0.4.0\n": dir + " has format version 2",
		"skep state":           "is damaged",
		"":                     "is damaged",
	} {
		if err := os.WriteFile(filepath.Join(dir, "format"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := format.CheckDir(dir, "skep state 1")
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
