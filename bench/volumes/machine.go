package volumes

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/relay"
)

// Fill is a helper that creates files with random content, a thousand in each directory.
func Fill(args []string) error {
	dir, count, size := args[0], args[1], args[2]
	files, countErr := strconv.Atoi(count)
	length, sizeErr := strconv.Atoi(size)
	if err := errors.Join(countErr, sizeErr); err != nil {
		return err
	}
	random, content := rand.NewChaCha8([32]byte{}), make([]byte, length)
	for i := range files {
		sub := filepath.Join(dir, strconv.Itoa(i/1000))
		if err := os.MkdirAll(sub, 0o755); err != nil {
			return err
		}
		_, _ = random.Read(content) // never fails
		if err := os.WriteFile(filepath.Join(sub, strconv.Itoa(i)), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// tar returns a command that keeps what a move keeps. Its records are as large as a pipe's buffer.
func tar(dir string, args ...string) *exec.Cmd {
	keep := []string{"-C", dir, "--format=posix", "--numeric-owner", "--sparse", "--xattrs", "--xattrs-include=*", "-b128"}
	return exec.Command("tar", append(keep, args...)...)
}

const done = "done"

// Send is a helper that copies a directory to the receiver, and waits until it is on disk.
func Send(args []string) error {
	address, from, to := args[0], args[1], args[2]
	conn, err := relay.NewNetwork().Dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprintln(conn, to)
	create := tar(from, "-c", ".")
	stream, err := create.StdoutPipe()
	if err != nil {
		return err
	}
	if err := create.Start(); err != nil {
		return err
	}
	relay.Copy(conn, stream)
	_ = stream.Close()
	answer, err := io.ReadAll(conn)
	if string(answer) != done {
		err = errors.Join(err, fmt.Errorf("the receiver answers %q", answer))
	}
	return errors.Join(err, create.Wait())
}

// Receive is a helper that extracts what Send sends to the address in its argument.
func Receive(args []string) error { return relay.NewNetwork().Serve(args[0], receive) }

func receive(conn net.Conn) error {
	stream := bufio.NewReader(conn)
	line, err := stream.ReadString('\n')
	if err != nil {
		return err
	}
	dir := strings.TrimSpace(line)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	extract := tar(dir, "-x")
	extract.Stdin = stream
	if _, err := process.Run(extract); err != nil {
		return err
	}
	if _, err := process.Run(exec.Command("sync", "--file-system", dir)); err != nil {
		return err
	}
	_, err = io.WriteString(conn, done)
	return err
}
