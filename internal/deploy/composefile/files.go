package composefile

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Files returns a file system with a file or directory of the project, and its name there. source is a path of the
// loaded project, such as a mount's Source. That is absolute, except in a pasted project, which has no WorkingDir and
// keeps "./data" and "~/x". The error is [fs.ErrNotExist] if the project has nothing at that path.
func (p *Project) Files(source string) (fsys fs.FS, name string, err error) {
	if p.IsPasted {
		name, err = p.findUploaded(source)
		return p.folder, name, err
	}
	if source, err = filepath.EvalSymlinks(source); err != nil {
		return nil, "", err
	}
	_, name = filepath.Split(source)
	return os.DirFS(filepath.Dir(source)), cmp.Or(name, "."), nil
}

// Open opens a file that the project names.
func (p *Project) Open(source string) (fs.File, error) {
	if !p.IsPasted {
		return os.Open(source)
	}
	name, err := p.findUploaded(source)
	if err != nil {
		return nil, err
	}
	return p.folder.Open(name)
}

// findUploaded returns the name of a path in the folder, and charges its size.
func (p *Project) findUploaded(source string) (name string, err error) {
	name = path.Clean(source)
	if p.folder[name] == nil {
		return "", notUploadedError(source)
	}
	size := 0
	for other, file := range p.folder {
		if name == "." || strings.HasPrefix(other+"/", name+"/") {
			size += valueSize + len(file.Data)
		}
	}
	return name, p.charge(size)
}

func notUploadedError(source string) error {
	return fmt.Errorf("%s: %w in the form; choose a folder that has it", source, fs.ErrNotExist)
}

// maxCharged limits the files with variables of a project, and all files of a pasted one, in bytes.
const maxCharged = 4 * MaxFolderSize

// charge counts bytes that are read or expanded. It fails when the project has used too many.
func (p *Project) charge(size int) error {
	if p.used += int64(size); p.used > maxCharged {
		return fmt.Errorf("the files and variables have more than %d MiB when each use is counted", maxCharged>>20)
	}
	return nil
}
