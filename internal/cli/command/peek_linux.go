package command

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// peek returns up to limit bytes of a file, a pipe or a socket, and leaves them to be read. Like a read, it blocks until
// there are some. It returns nothing for any other input, and after an error.
func peek(in io.Reader, limit int) []byte {
	file, isFile := in.(*os.File)
	if !isFile {
		return nil
	}
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	start := make([]byte, limit)
	for {
		n, err := peekInto(start, file, info.Mode().Type())
		if !errors.Is(err, unix.EINTR) {
			return start[:max(n, 0)]
		}
	}
}

func peekInto(start []byte, file *os.File, kind fs.FileMode) (int, error) {
	switch kind {
	case fs.ModeNamedPipe:
		return peekPipe(start, file)
	case fs.ModeSocket:
		n, _, err := unix.Recvfrom(int(file.Fd()), start, unix.MSG_PEEK)
		return n, err
	}
	offset, err := file.Seek(0, io.SeekCurrent) // fails for a terminal
	if err != nil {
		return 0, err
	}
	return file.ReadAt(start, offset)
}

func peekPipe(start []byte, pipe *os.File) (int, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer r.Close()
	defer w.Close()
	n, err := unix.Tee(int(pipe.Fd()), int(w.Fd()), len(start), 0)
	if err != nil {
		return 0, err
	}
	return io.ReadFull(r, start[:n])
}
