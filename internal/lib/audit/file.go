package audit

import (
	"fmt"
	"os"
)

// maxSize is the file size in bytes at which a file is rotated. One rotated file is kept: this
// limits disk usage and always preserves the latest entries.
const maxSize = 64 << 20

// rotatingFile is a file that is renamed to path.1 when it is full.
type rotatingFile struct {
	path    string
	file    *os.File
	size    int64
	regular bool // false for a pipe or a terminal, which is never full
}

func openRotating(path string) (*rotatingFile, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the audit log: %w", err)
	}
	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("open the audit log: %w", err)
	}
	return &rotatingFile{path: path, file: file, size: info.Size(), regular: info.Mode().IsRegular()}, nil
}

func (f *rotatingFile) write(line []byte) error {
	if f.regular && f.size+int64(len(line)) > maxSize {
		if err := f.rotate(); err != nil {
			return err
		}
	}
	n, err := f.file.Write(line)
	f.size += int64(n)
	return err
}

// rotate renames the full file and creates a new one.
func (f *rotatingFile) rotate() error {
	// The file is gone if the last rotation could not create it.
	if err := os.Rename(f.path, f.path+".1"); err != nil && !os.IsNotExist(err) {
		return err
	}
	next, err := openRotating(f.path)
	if err != nil {
		return err
	}
	full := f.file
	*f = *next
	return full.Close()
}
