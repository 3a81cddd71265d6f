package preflight

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// errCovered means that a path leads into a mount, so that the image does not tell what is there.
var errCovered = errors.New("the path is in a mount")

// rootFS reads the files of an image from a container without mounts.
type rootFS struct {
	knownFiles
	engine    *client.Client
	container func() (id string, _ error) // may create it
	covered   []string                    // the resolved targets of the checked container's mounts
	missed    bool                        // the engine has answered that a file does not exist
}

// entry is what an image has at a path.
type entry struct {
	path   string // resolved
	exists bool
	mode   fs.FileMode
	link   string // the target of a symbolic link
}

func newRootFS(engine *client.Client, container func() (string, error), known knownFiles) *rootFS {
	known.entries["/"] = entry{path: "/", exists: true, mode: fs.ModeDir}
	return &rootFS{
		knownFiles: known, engine: engine, container: container,
		covered: []string{"/dev", "/proc", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"},
	}
}

// resolve follows an absolute path. It takes one element at a time, because any link may lead into a mount.
func (r *rootFS) resolve(ctx context.Context, name string) (entry, error) {
	at, rest := r.entries["/"], strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(at.path, rest[0])
		rest = rest[1:]
		if slices.Contains(r.covered, next) { // the first element of an absolute path gives /
			return entry{}, errCovered
		}
		found := entry{path: next}
		if at.mode.IsDir() || next == path.Dir(at.path) {
			var err error
			if found, err = r.lstat(ctx, next); err != nil {
				return entry{}, err
			}
		}
		if found.link == "" {
			at = found
			continue
		}
		if links++; links > maxLinks {
			return entry{}, fmt.Errorf("%s: too many links", name)
		}
		rest = append(strings.Split(found.link, "/"), rest...)
		if path.IsAbs(found.link) {
			at = r.entries["/"]
		}
	}
	return at, nil
}

func (r *rootFS) lstat(ctx context.Context, name string) (entry, error) {
	if known, ok := r.entries[name]; ok {
		return known, nil
	}
	id, err := r.container()
	if err != nil {
		return entry{}, err
	}
	answer, err := r.engine.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: name})
	if err != nil && !errdefs.IsNotFound(err) {
		return entry{}, fmt.Errorf("stat %s: %w", name, err)
	}
	found := entry{path: name, exists: err == nil, mode: answer.Stat.Mode}
	r.missed = r.missed || !found.exists
	if found.mode&fs.ModeSymlink != 0 {
		// The answer has only the end of a chain of links.
		header, _, err := r.download(ctx, name, 0)
		if err != nil {
			return entry{}, err
		}
		found.link = header.Linkname
	}
	r.entries[name] = found
	return found, nil
}

// read returns up to limit bytes of a file, which must not be modified.
func (r *rootFS) read(ctx context.Context, name string, limit int64) ([]byte, error) {
	key := contentKey{name, limit}
	if known, ok := r.contents[key]; ok {
		return known, nil
	}
	_, content, err := r.download(ctx, name, limit)
	if err == nil {
		r.contents[key] = content
	}
	return content, err
}

// download returns the header of a file, and up to limit bytes of its content.
func (r *rootFS) download(ctx context.Context, name string, limit int64) (*tar.Header, []byte, error) {
	id, err := r.container()
	if err != nil {
		return nil, nil, err
	}
	answer, err := r.engine.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: name})
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer answer.Content.Close()
	archive := tar.NewReader(answer.Content)
	header, err := archive.Next()
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", name, err)
	}
	content, err := io.ReadAll(io.LimitReader(archive, limit))
	return header, content, err
}

// ignoreCovered drops errCovered, which is no fault.
func ignoreCovered(err error) error {
	if errors.Is(err, errCovered) {
		return nil
	}
	return err
}

// engineMessage returns the engine's own words in the error of a request.
func engineMessage(err error) string {
	return strings.TrimPrefix(err.Error(), "Error response from daemon: ")
}
