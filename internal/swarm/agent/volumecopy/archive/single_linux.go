package archive

import (
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// wrapperMode marks a tree that stands for the single regular file in it. Streams, standbys and exports have only
// trees, and all of them keep this mode. Linux gives the setuid bit of a directory no meaning.
const wrapperMode = unix.S_IFDIR | unix.S_ISUID | unix.S_ISVTX | 0o700

// openRoot opens the root of a tree, which leaves out localvolume.CopiesName. For a regular file, it returns a wrapper
// that has the status of that file.
func openRoot(path string, buf []byte) (*openFile, error) {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil || kindOf(st.Mode) != unix.S_IFREG {
		root, err := open(file{unix.AT_FDCWD, path, notOpen}, &unix.Stat_t{Mode: unix.S_IFDIR}, buf)
		root.names = slices.DeleteFunc(root.names, func(name string) bool { return name == localvolume.CopiesName })
		return root, err
	}
	fd, err := openToRead(file{dir: unix.AT_FDCWD, name: filepath.Dir(path)}, unix.O_DIRECTORY)
	attributes := &metadata{mode: wrapperMode, mtime: timestampOf(st.Mtim)}
	return &openFile{file: file{fd: fd}, st: st, attributes: attributes, names: []string{filepath.Base(path)}}, err
}

// Unwrap returns the path of the single file that a tree stands for, or else the tree itself.
func Unwrap(tree string) string {
	var st unix.Stat_t
	if unix.Lstat(tree, &st) != nil || st.Mode != wrapperMode {
		return tree
	}
	if entries, err := os.ReadDir(tree); err == nil && len(entries) == 1 && entries[0].Type().IsRegular() {
		return filepath.Join(tree, entries[0].Name())
	}
	return tree
}
