package composefile

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
)

// Files returns a file system with a file or directory of the project, and its name there. source is a path of the
// loaded project, such as a mount's Source. That is absolute, except in a pasted project, which has no WorkingDir and
// keeps "./data" and "~/x". The error is [fs.ErrNotExist] if the project has nothing at that path.
func (p *Project) Files(source string) (fsys fs.FS, name string, err error) {
	if p.IsPasted {
		return nil, "", &fs.PathError{Op: "open", Path: source, Err: fs.ErrNotExist}
	}
	if source, err = filepath.EvalSymlinks(source); err != nil {
		return nil, "", err
	}
	_, name = filepath.Split(source)
	return os.DirFS(filepath.Dir(source)), cmp.Or(name, "."), nil
}
