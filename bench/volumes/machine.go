package main

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/skep/skep/internal/docker/rawstream"
)

// runInMachine runs one of the commands that the benchmark starts on the lab's machines.
func runInMachine(command string, args []string) error {
	switch fmt.Sprint(command, len(args)) {
	case "fill3":
		return fill(args[0], args[1], args[2])
	case "send3":
		return send(args[0], args[1], args[2])
	case "relay2":
		return listen(args[0], func(conn net.Conn) error { return relay(conn, args[1]) })
	case "receive1":
		return listen(args[0], receive)
	}
	return fmt.Errorf("unknown command %q", command)
}

// fill creates files with random content, a thousand in each directory.
func fill(dir, count, size string) error {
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

// tlsConfigs returns configurations with the certificate of package httptest, which is the same in all processes.
func tlsConfigs() (server, client *tls.Config) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	client = certified.Client().Transport.(*http.Transport).TLSClientConfig
	client.ServerName = certified.Certificate().DNSNames[0]
	return certified.TLS, client
}

func dial(address string) (net.Conn, error) {
	_, client := tlsConfigs()
	return tls.Dial("tcp", address, client)
}

// listen handles one connection at a time until the process is terminated. It sends errors to the peer.
func listen(address string, handle func(net.Conn) error) error {
	server, _ := tlsConfigs()
	l, err := tls.Listen("tcp", address, server)
	if err != nil {
		return err
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		if err := handle(conn); err != nil {
			fmt.Fprint(conn, err)
		}
		_ = conn.Close()
	}
}

// tar returns a command that keeps what a move keeps. Its records are as large as a pipe's buffer.
func tar(dir string, args ...string) *exec.Cmd {
	keep := []string{"-C", dir, "--format=posix", "--numeric-owner", "--sparse", "--xattrs", "--xattrs-include=*", "-b128"}
	return exec.Command("tar", append(keep, args...)...)
}

const done = "done"

// send copies the directory from to the directory to on the receiver, and waits until it is on disk.
func send(address, from, to string) error {
	conn, err := dial(address)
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
	pass(conn, stream)
	_ = stream.Close()
	answer, err := io.ReadAll(conn)
	if string(answer) != done {
		err = errors.Join(err, fmt.Errorf("the receiver answers %q", answer))
	}
	return errors.Join(err, create.Wait())
}

func relay(in net.Conn, to string) error {
	out, err := dial(to)
	if err != nil {
		return err
	}
	defer out.Close()
	var back sync.WaitGroup
	back.Go(func() { pass(in, out) })
	pass(out, in)
	back.Wait()
	return nil
}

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
	if _, err := output(extract); err != nil {
		return err
	}
	if _, err := output(exec.Command("sync", "--file-system", dir)); err != nil {
		return err
	}
	_, err = io.WriteString(conn, done)
	return err
}

// pass copies a stream with a large buffer, and ends it. The sender notices errors by the missing answer.
func pass(to net.Conn, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 256<<10))
	rawstream.CloseWrite(to)
}
