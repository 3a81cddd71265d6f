package projectpath

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Files are the local files for the volume of a path. Supplied files are sent with each deploy. The others are the
// seed, which only a new volume gets.
type Files struct {
	Key Key
	// FS has the directory or file under Name. It is nil if the path does not exist here.
	FS   fs.FS
	Name string
	// Mounted has the paths that the project mounts now. Nothing else is sent, even if the volume is that of a directory
	// around them: only a label says that, and a deployer can write the label and read the volume.
	Mounted []Key
	// IsSupplied reports whether the project supplies a file or directory.
	IsSupplied func(Key) bool
	// IsApart reports whether the contents of a directory belong elsewhere, such as into a volume of their own.
	IsApart func(Key) bool
	// Missing are directories that do not exist here, but must in the volume, because they are mounted.
	Missing []Key
}

// Summary describes [Files].
type Summary struct {
	Count int
	Bytes int64
	// Supplied is a hash of the supplied files, and Seed one of the names, sizes and times of the others. Each is empty
	// if there are no such files. Both include the files that are not mounted, as the hashes in stored services do.
	Supplied, Seed string
	// Unreadable is the first error from the seed. It matters only for a new volume.
	Unreadable error
}

// entry is a directory, a regular file or a symbolic link.
type entry struct {
	*tar.Header
	name       string // in Files.FS
	isSupplied bool
	isWithheld bool
	err        error // if set, Header is nil
}

// walk calls visit for each entry, parents first. It leaves out sockets, pipes and devices, which hold no data.
func (f *Files) walk(visit func(entry) error) error {
	if f.FS == nil {
		return visit(entry{Header: directory(".")})
	}
	return fs.WalkDir(f.FS, f.Name, func(name string, d fs.DirEntry, err error) error {
		rest := name
		if f.Name != "." {
			rest = path.Join(".", strings.TrimPrefix(name, f.Name))
		}
		key := f.Key.Join(rest)
		e := entry{name: name, isSupplied: f.IsSupplied(key), err: err}
		e.isWithheld = f.withholds(key)
		switch {
		case err != nil:
			return visit(e)
		case d.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
			return nil
		case d.IsDir():
			rest += "/"
		case rest == ".":
			rest = path.Base(string(key))
			if err := visit(entry{Header: directory(".")}); err != nil {
				return err
			}
		}
		isApart := key != f.Key && f.IsApart(key)
		e.Header, e.err = f.header(name, d, rest)
		if isApart && d.Type() == fs.ModeSymlink {
			e.Header = directory(rest) // the mount point for the volume with the link's target
		}
		if err := visit(e); err != nil || !isApart || !d.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

// withholds reports whether a path is neither in a mounted one nor on the way to one.
func (f *Files) withholds(key Key) bool {
	return !slices.ContainsFunc(f.Mounted, func(m Key) bool { return m.Contains(key) || key.Contains(m) })
}

func (f *Files) header(name string, d fs.DirEntry, inVolume string) (*tar.Header, error) {
	info, err := d.Info()
	var link string
	if err == nil && d.Type() == fs.ModeSymlink {
		link, err = fs.ReadLink(f.FS, name)
	}
	if err != nil {
		return nil, err
	}
	header, err := tar.FileInfoHeader(info, link)
	if err == nil {
		header.Name, header.Format = inVolume, tar.FormatPAX
	}
	return header, err
}

func directory(name string) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755, ModTime: time.Now()}
}

// Scan reads all supplied files, and lists the others.
func (f *Files) Scan() (s Summary, err error) {
	supplied, seed := sha256.New(), sha256.New()
	err = f.walk(func(e entry) error {
		switch {
		case e.err != nil && e.isWithheld:
			return nil
		case e.err != nil && e.isSupplied:
			return e.err
		case e.err != nil:
			s.Unreadable = cmp.Or(s.Unreadable, e.err)
			return nil
		case e.Typeflag == tar.TypeDir:
			return nil
		}
		if !e.isWithheld {
			s.Count, s.Bytes = s.Count+1, s.Bytes+e.Size
		}
		if !e.isSupplied {
			fmt.Fprintf(seed, "%q %d %d\n", e.Name, e.Size, e.ModTime.UnixNano())
			s.Seed = fmt.Sprintf("%.8x", seed.Sum(nil))
			return nil
		}
		// Of the mode, only the executable bit is the same in each checkout.
		fmt.Fprintf(supplied, "%q %d %o %q\n", e.Name, e.Size, e.Mode&0o100, e.Linkname)
		err := f.copy(supplied, e)
		s.Supplied = fmt.Sprintf("%.8x", supplied.Sum(nil))
		return err
	})
	return s, err
}

func (f *Files) copy(to io.Writer, e entry) error {
	if e.Typeflag != tar.TypeReg {
		return nil
	}
	file, err := f.FS.Open(e.name)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := io.CopyN(to, file, e.Size); err != nil {
		return fmt.Errorf("%s: %w", e.name, err)
	}
	return nil
}

// Pack writes the archive that volumestatus.FilesSuffix describes. It fails before the end of the archive if the files
// are no longer as planned, because a copy of a running database is useless.
func (f *Files) Pack(to io.Writer, withSeed bool, planned Summary) error {
	archive := tar.NewWriter(to)
	add := func(e entry) error {
		switch isRoot := e.err == nil && e.Name == "./"; {
		case !e.isSupplied && !withSeed && !isRoot:
			return nil
		case e.isWithheld && (withSeed || e.err != nil):
			return nil
		case e.isWithheld && f.withholds(f.Key.Join(e.Name).Join("..")):
			return nil
		case e.isWithheld:
			// The node removes supplied files that the archive lacks, but older tasks may still mount them. An empty
			// file that is not supplied keeps all that the volume has under that name.
			return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: path.Clean(e.Name), Mode: 0o600})
		case e.err != nil:
			return e.err
		case e.isSupplied:
			e.PAXRecords = map[string]string{volumestatus.SuppliedRecord: "1"}
		}
		if err := archive.WriteHeader(e.Header); err != nil {
			return err
		}
		return f.copy(archive, e)
	}
	if err := f.walk(add); err != nil {
		return err
	}
	for _, key := range f.Missing {
		rest, _ := key.In(f.Key)
		if err := add(entry{Header: directory(rest), isSupplied: true}); err != nil {
			return err
		}
	}
	now, err := f.Scan()
	if err != nil {
		return err
	}
	if now.Supplied != planned.Supplied || (withSeed && now.Seed != planned.Seed) {
		return errors.New("its files have changed since the plan; stop the programs that write there, and deploy again")
	}
	return archive.Close()
}
