package copies

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"
)

const (
	// The writer changes one of changedShare blocks, once in each writeInterval.
	changedShare  = 100
	writeInterval = time.Second
	blockSize     = 4096
)

// Write is a helper that keeps changing the files of volumes.Fill. It takes the same arguments.
func Write(args []string) error {
	files, countErr := strconv.Atoi(args[1])
	size, err := strconv.Atoi(args[2])
	block := make([]byte, min(size, blockSize))
	for err = errors.Join(err, countErr); err == nil; time.Sleep(writeInterval) {
		_, _ = rand.Read(block) // never fails
		for at := 0; at < files*size && err == nil; at += changedShare * len(block) {
			err = writeAt(fmt.Sprintf("%s/%d/%d", args[0], at/size/1000, at/size), block, at%size)
		}
	}
	return err
}

func writeAt(path string, data []byte, offset int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, int64(offset))
	return errors.Join(err, f.Close())
}
