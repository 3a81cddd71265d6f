// Package format refuses data that a newer skep has stored in a format that this one does not know.
//
// A format has a header with its version, such as "skep backup 1". The first release that reads it
// may follow: "skep backup 2 1.2.0". docs/design/formats.md lists all formats.
package format

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ErrNewer means that the data has a newer version than this skep knows.
var ErrNewer = errors.New("install a newer skep")

type header struct {
	kind    string
	version int
	release string // the first that reads it; "" if unknown
}

func parse(text string) (h header) {
	_, _ = fmt.Sscanf(text, "skep %s %d %s", &h.kind, &h.version, &h.release) // missing fields stay zero
	return h
}

// Check returns ErrNewer if the header found has a newer version than the header known. It ignores
// headers of other kinds. name is that of the file, for the error.
func Check(name, found, known string) error {
	f, k := parse(found), parse(known)
	if f.kind != k.kind || f.version <= k.version {
		return nil
	}
	err := fmt.Errorf("%s has format version %d, and this skep knows only version %d: %w", name, f.version, k.version, ErrNewer)
	if f.release != "" {
		err = fmt.Errorf("%w (%s or later)", err, f.release)
	}
	return err
}

// CheckDir is like Check for a directory, whose header is in the file "format". Without that file, the
// version is 1.
func CheckDir(dir, known string) error {
	path := filepath.Join(dir, "format")
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil // version 1, or a directory that this process cannot read anyway
	}
	if err != nil {
		return fmt.Errorf("read the format version: %w", err)
	}
	if f := parse(string(text)); f.kind != parse(known).kind || f.version == 0 {
		return fmt.Errorf("%s is damaged: it should be like %q", path, known)
	}
	return Check(dir, string(text), known)
}
