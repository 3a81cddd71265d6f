package composefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing/fstest"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"
)

// The limits of a [Folder]: its bytes, and its files and directories.
const (
	MaxFolderSize    = 8 << 20
	MaxFolderEntries = 2000
)

// Folder is the uploaded directory of a project. It stays in memory.
type Folder struct {
	Name  string
	Files map[string]File // by their paths in the folder, with slashes
}

// File is a file of a [Folder]. Browsers send no modes, so scripts and programs are recognized by their first bytes.
type File struct {
	Data    []byte
	ModTime time.Time
}

// fileSystem returns the folder, with more variables at the end of its .env.
func (f Folder) fileSystem(variables string) (fstest.MapFS, error) {
	files, size := fstest.MapFS{}, 0
	for name, file := range f.Files {
		if !fs.ValidPath(name) || name == "." || len(name) > 1024 {
			return nil, fmt.Errorf("%.100q is no path in a folder", name)
		}
		files[name] = &fstest.MapFile{Data: file.Data, ModTime: file.ModTime, Mode: 0o644}
		if bytes.HasPrefix(file.Data, []byte("#!")) || bytes.HasPrefix(file.Data, []byte("\x7fELF")) {
			files[name].Mode = 0o755
		}
		for name != "." {
			name = path.Dir(name)
			files[name] = &fstest.MapFile{Mode: fs.ModeDir | 0o755}
		}
		if size += len(file.Data); size > MaxFolderSize || len(files) > MaxFolderEntries {
			return nil, fmt.Errorf("the folder has more than %d MiB, or %d files and directories: use skep deploy",
				MaxFolderSize>>20, MaxFolderEntries)
		}
	}
	if variables == "" {
		return files, nil
	}
	own, ownErr := ReadText(bytes.NewReader(f.Files[".env"].Data))
	more, err := ReadText(strings.NewReader(variables))
	if err := cmp.Or(ownErr, err); err != nil {
		return nil, fmt.Errorf("variables: %w", err)
	}
	files[".env"] = &fstest.MapFile{Data: []byte(strings.TrimPrefix(own+"\n", "\n") + more), Mode: 0o644}
	return files, nil
}

// parseFolder records the documents of the files that Compose would choose.
func (c *pastedCheck) parseFolder() error {
	if names := c.variables[consts.ComposeFilePath]; names != "" {
		return c.parseFiles(".", strings.Split(names, cmp.Or(c.variables[consts.ComposePathSeparator], ":")))
	}
	var found []string
	for _, names := range [][]string{cli.DefaultFileNames, cli.DefaultOverrideFileNames} {
		if i := slices.IndexFunc(names, func(name string) bool { return c.project.folder[name] != nil }); i >= 0 {
			found = append(found, names[i])
		} else if found == nil {
			return errors.New("the folder has no compose.yaml: name the file with the variable COMPOSE_FILE")
		}
	}
	return c.parseFiles(".", found)
}

// parseFiles records the documents of a file and its overrides, whose names are relative to dir.
func (c *pastedCheck) parseFiles(dir string, names []string) error {
	for _, name := range names {
		d := document{path: path.Clean(inDirectory(dir, name)), dir: path.Dir(inDirectory(dir, names[0]))}
		if slices.Contains(c.files, d.path) {
			continue
		}
		c.files = append(c.files, d.path)
		file := c.project.folder[d.path]
		switch {
		case file == nil:
			return notUploadedError(d.path)
		case d.dir != "." && c.project.folder[d.dir+"/.env"] != nil:
			return fmt.Errorf("%s has a .env of its own: use skep deploy", d.path)
		}
		if err := c.parse(d, string(file.Data)); err != nil {
			return fmt.Errorf("%s: %w", d.path, err)
		}
	}
	return nil
}

// parseIncludes records the documents that d includes. They come before it, so that it overrides them.
func (c *pastedCheck) parseIncludes(d document) error {
	first := len(c.project.documents)
	for _, entry := range asList(asMap(d.tree)["include"]) {
		paths := includedPaths(entry)
		if len(paths) == 0 || len(asMap(entry)) > 1 || strings.Contains(strings.Join(paths, ""), "$") {
			return errors.New("include can have only paths without variables here: use skep deploy")
		}
		if err := c.parseFiles(d.dir, paths); err != nil {
			return err
		}
	}
	delete(asMap(d.tree), "include")
	for i, included := range c.project.documents[first:] {
		c.project.documents[first+i].isIncluded = true
		delete(asMap(included.tree), "name")
	}
	return nil
}

// resolvePaths makes the paths in a part of the model relative to the folder, and not to the files that have them.
// key leads to that part.
func (p *Project) resolvePaths(tree any, key []string) (_ any, err error) {
	switch value := tree.(type) {
	case []any:
		for i := 0; i < len(value) && err == nil; i++ {
			value[i], err = p.resolvePaths(value[i], key)
		}
	case map[string]any:
		for name, below := range value {
			if err == nil && (name != "source" || value["type"] == types.VolumeTypeBind) {
				value[name], err = p.resolvePaths(below, append(key, name))
			}
		}
	case string:
		if len(key) > 2 && pathKey.MatchString(strings.Join(key[2:], " ")) {
			dir, err := p.directoryOf(key[:2])
			return inDirectory(dir, value), err
		}
	}
	return tree, err
}

// pathKey matches the keys with a path, below a service, job, secret or config.
var pathKey = regexp.MustCompile(`^(pre_start )?(file|env_file path|label_file|volumes source)$`)

// directoryOf returns the directory to which the paths of an object are relative.
func (p *Project) directoryOf(object []string) (dir string, err error) {
	for _, d := range p.documents {
		if depth(d.tree, object) < len(object) {
			continue
		}
		if dir != "" && dir != d.dir {
			return "", p.Refusal("it has paths, and is in files of several directories: use skep deploy", object...)
		}
		dir = d.dir
	}
	return dir, nil
}

// inDirectory returns the path in the folder for one that a file in dir has.
func inDirectory(dir, name string) string {
	if dir == "." || path.IsAbs(name) || strings.HasPrefix(name, "~") {
		return name
	}
	return path.Join(dir, name)
}
