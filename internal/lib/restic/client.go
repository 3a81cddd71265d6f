package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// pipeSize holds about one chunk of restic, so that restic and skep work at the same time.
const pipeSize = 1 << 20

// Client works on one repository. Its first command adds the key of an SFTP server to KnownHosts. After that, it is safe for
// concurrent use.
type Client struct {
	Repository
	// RunDir is a directory in memory, for the SSH key and the Files. CacheDir gets restic's cache, which is encrypted. If it is
	// empty, restic uses the cache of the account.
	RunDir, CacheDir string
	// LimitUpload is the most bytes that one command sends in a second, or zero.
	LimitUpload int64
	// Readers may be nil.
	Readers *Readers
	// Warn gets the failures after which restic tries again. It may be nil.
	Warn func(string)
}

// Readers limits the processes that some clients run at a time for Ask and for Dump. Further calls wait. Each process has
// the index of the repository in its memory.
type Readers struct{ questions, dumps *semaphore.Weighted }

// NewReaders returns room for three processes of each kind, so that no long transfer holds up a question.
func NewReaders() *Readers { return &Readers{semaphore.NewWeighted(3), semaphore.NewWeighted(3)} }

// Snapshot is one of restic's snapshots.
type Snapshot struct {
	ID, Hostname string
	// Tree is the hash of its content.
	Tree        string
	Time        time.Time
	Paths, Tags []string
}

// Run runs a command that moves much data.
func (c *Client) Run(ctx context.Context, args ...string) error {
	return c.run(ctx, command{args: args, patience: transferPatience})
}

// Ask runs a command that moves little data, and returns its output.
func (c *Client) Ask(ctx context.Context, args ...string) ([]byte, error) {
	if c.Readers != nil {
		if err := c.Readers.questions.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer c.Readers.questions.Release(1)
	}
	var out bytes.Buffer
	err := c.run(ctx, command{args: args, out: &out, patience: answerPatience})
	return out.Bytes(), err
}

// Init creates the repository unless it exists, and reports whether it is new.
func (c *Client) Init(ctx context.Context) (isNew bool, _ error) {
	_, err := c.Ask(ctx, "init")
	if err != nil && (strings.Contains(err.Error(), "already exists") || strings.Contains(err.Error(), "already initialized")) {
		return false, nil
	}
	return err == nil, err
}

// ID returns the ID of the repository. It takes a lock, so it fails if the repository cannot be written.
func (c *Client) ID(ctx context.Context) (string, error) {
	out, err := c.Ask(ctx, "cat", "config", "--quiet")
	if err != nil {
		return "", err
	}
	var config struct{ ID string }
	if err := json.Unmarshal(out, &config); err != nil {
		return "", err
	}
	return config.ID, nil
}

// Snapshots returns the snapshots that restic can read. It does not write to the repository.
func (c *Client) Snapshots(ctx context.Context) ([]Snapshot, error) {
	out, err := c.Ask(ctx, "snapshots", "--json", "--no-lock")
	if err != nil {
		return nil, err
	}
	var all []Snapshot
	if err := json.Unmarshal(out, &all); err != nil {
		return nil, err
	}
	return all, nil
}

// DamageError is the error of a command that has found damaged or missing data. Its text is restic's.
type DamageError string

func (e DamageError) Error() string { return string(e) }

// Check checks the structure of the repository, and reads one sample of its data. The samples from 1 to total together
// have all data.
func (c *Client) Check(ctx context.Context, sample, total int) error {
	return c.Run(ctx, "check", fmt.Sprintf("--read-data-subset=%d/%d", sample, total))
}

// Dump writes the file of a snapshot. It does not write to the repository.
func (c *Client) Dump(ctx context.Context, s Snapshot, to io.Writer) error {
	if c.Readers != nil {
		if err := c.Readers.dumps.Acquire(ctx, 1); err != nil {
			return err
		}
		defer c.Readers.dumps.Release(1)
	}
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	enlarge(out)
	var waitsForSkep atomic.Bool
	to = &flaggingWriter{Writer: to, flag: &waitsForSkep, during: true}
	var copying errgroup.Group
	copying.Go(func() error {
		defer in.Close()                                                             // after a failure, this ends restic
		_, err := io.CopyBuffer(to, struct{ io.Reader }{in}, make([]byte, pipeSize)) // a file would use its own buffer
		return err
	})
	runErr := c.run(ctx, command{
		args: []string{"dump", "--quiet", "--no-lock", s.ID, s.Paths[0]}, out: out, patience: transferPatience, waitsForSkep: &waitsForSkep,
	})
	// Close the pipe and wait for the copy even if restic has failed, so that nothing is written after the return.
	closeErr := out.Close()
	if err := copying.Wait(); err != nil {
		return err // if restic has failed too, this is the cause
	}
	return errors.Join(runErr, closeErr)
}

// Backup stores the output of write as a snapshot with one file. If write fails, restic is interrupted before it sees the
// end of its input.
func (c *Client) Backup(ctx context.Context, host, file string, tags []string, write func(context.Context, io.Writer) error) error {
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	defer out.Close()
	enlarge(in)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var waitsForSkep atomic.Bool
	waitsForSkep.Store(true)
	var running sync.WaitGroup
	running.Go(func() {
		defer in.Close() // only after the failure is known, or write would report a broken pipe first
		args := []string{"backup", "--quiet", "--force", "--host=" + host, "--tag=" + strings.Join(tags, ","), "--stdin", "--stdin-filename=" + file}
		if err := c.run(ctx, command{args: args, in: in, patience: transferPatience, waitsForSkep: &waitsForSkep}); err != nil {
			fail(err)
		}
	})
	err = write(ctx, &flaggingWriter{Writer: out, flag: &waitsForSkep, during: false})
	waitsForSkep.Store(false)
	if err != nil {
		fail(err)
		// Newer releases of restic end, and remove their lock, only after their read has returned.
		defer time.AfterFunc(exitTime/2, func() { _ = out.Close() }).Stop()
	} else if err := out.Close(); err != nil {
		fail(err)
	}
	running.Wait()
	return context.Cause(ctx)
}

// flaggingWriter gives a flag the value during while it writes, and the other value afterwards.
type flaggingWriter struct {
	io.Writer
	flag   *atomic.Bool
	during bool
}

func (w *flaggingWriter) Write(p []byte) (int, error) {
	w.flag.Store(w.during)
	defer w.flag.Store(!w.during)
	return w.Writer.Write(p)
}
