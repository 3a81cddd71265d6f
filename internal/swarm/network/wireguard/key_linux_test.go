package wireguard

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoadKey_createsAKeyOnceWithMode0600(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "wire.key")
	made, err := LoadKey(path)
	must(t, err)
	found, err := LoadKey(path)
	must(t, err)
	if made != found {
		t.Error("the second call of LoadKey returned another key")
	}
	info, err := os.Stat(path)
	must(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the file has the mode %v, want 0600", info.Mode())
	}
	if files, err := os.ReadDir(folder); err != nil || len(files) != 1 {
		t.Errorf("the directory contains %v, want only the key: %v", files, err)
	}
}

func TestLoadKey_explainsAnUnusableFile(t *testing.T) {
	whole := newKey(t).String() + "\n"
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		want string
	}{
		"torn":             {whole[:20], 0o600, "remove the file and start skep again"},
		"empty":            {"", 0o600, "remove the file and start skep again"},
		"zeros":            {strings.Repeat("\x00", 45), 0o600, "remove the file and start skep again"},
		"open to everyone": {whole, 0o644, "chmod 600"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "wire.key")
			must(t, os.WriteFile(path, []byte(c.text), c.mode))
			_, err := LoadKey(path)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			if c.text != "" && strings.Contains(err.Error(), c.text) {
				t.Error("the error contains the key")
			}
		})
	}
}

func FuzzLoadKey_takesWholeKeysOnly(f *testing.F) {
	f.Add([]byte("YAnz5TF+lXXJte14tji3zlMNq+hd2rYUIgJBgB3fBmk=\n"))
	f.Add([]byte("YAnz5TF+lXXJte14"))
	f.Fuzz(func(t *testing.T, text []byte) {
		path := filepath.Join(t.TempDir(), "wire.key")
		must(t, os.WriteFile(path, text, 0o600))
		key, err := LoadKey(path)
		if err == nil && key.String() != strings.TrimSuffix(string(text), "\n") {
			t.Errorf("LoadKey accepted %q as another key", text)
		}
	})
}

func TestLoadKey_readsVersion1(t *testing.T) {
	text, err := os.ReadFile("testdata/v1.key")
	must(t, err)
	path := filepath.Join(t.TempDir(), "wire.key")
	must(t, os.WriteFile(path, text, 0o600))
	if key, err := LoadKey(path); err != nil || key.String()+"\n" != string(text) {
		t.Errorf("%v, %v", key, err)
	}
}
