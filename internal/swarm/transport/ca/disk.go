package ca

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skep/skep/internal/lib/durable"
)

// temporary is the suffix of a file that is being written. It differs from the name of a pending
// file, whose existence has a meaning.
const temporary = ".tmp"

// disk performs the file operations in one directory that must survive a power cut, one step at a
// time.
type disk struct {
	dir string
	// before is called ahead of each step and can fail it: tests simulate power cuts.
	before func(step, name string) error
}

func (d *disk) path(name string) string { return filepath.Join(d.dir, name) }

// read returns nil if the file does not exist.
func (d *disk) read(name string) ([]byte, error) {
	text, err := os.ReadFile(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// replace writes a file atomically.
func (d *disk) replace(name string, data []byte, mode os.FileMode) error {
	if err := d.write(name+temporary, data, mode); err != nil {
		return err
	}
	return d.rename(name+temporary, name)
}

func (d *disk) write(name string, data []byte, mode os.FileMode) (err error) {
	if err := d.step("write", name); err != nil {
		return err
	}
	// A new file: no process has it open, and the mode applies.
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(d.path(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.Write(data); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return durable.SyncDir(d.dir)
}

func (d *disk) rename(from, to string) error {
	if err := d.step("rename", to); err != nil {
		return err
	}
	if err := os.Rename(d.path(from), d.path(to)); err != nil {
		return err
	}
	return durable.SyncDir(d.dir)
}

func (d *disk) remove(name string) error {
	if err := d.step("remove", name); err != nil {
		return err
	}
	if err := os.Remove(d.path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(d.dir)
}

func (d *disk) step(step, name string) error {
	if d.before == nil {
		return nil
	}
	return d.before(step, name)
}
