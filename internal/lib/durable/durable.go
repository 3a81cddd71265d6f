// Package durable replaces files atomically: after a crash or a power failure, a file has its old
// content or all of the new one.
package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// WriteFile replaces the file at path with data, and returns when the change is on disk.
// The umask does not apply to mode.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	return Write(path, mode, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write is like WriteFile for content that write produces. If write fails, path is unchanged.
func Write(path string, mode fs.FileMode, write func(io.Writer) error) error {
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer Discard(file)
	if err := write(file); err != nil {
		return err
	}
	if mode != 0o600 { // the mode of CreateTemp; some file systems refuse every chmod
		if err := file.Chmod(mode); err != nil {
			return err
		}
	}
	return Commit(file, path)
}

// Commit syncs and closes a temporary file, renames it to path, and syncs the directory.
func Commit(file *os.File, path string) error {
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Discard closes and removes a temporary file. It has no effect after a successful Commit.
func Discard(file *os.File) {
	_ = file.Close()
	_ = os.Remove(file.Name())
}

// SyncDir writes the entries of dir to disk: the files that were created, renamed or removed in it.
// It does nothing on Windows, which refuses to sync a directory that is open for reading.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// WriteFileNoSync replaces the file at path with data and mode 0600, without waiting for the disk. That is
// safe if the process crashes, but not if the power fails. Calls for the same path must not overlap.
func WriteFileNoSync(path string, data []byte) error {
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
