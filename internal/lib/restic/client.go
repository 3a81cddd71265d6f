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
	"time"

	"golang.org/x/sync/errgroup"
)

// answerTimeout limits the commands that move little data. Newer releases of restic would retry for 15 minutes.
const answerTimeout = time.Minute

// pipeSize holds about one chunk of restic, so that restic and skep work at the same time.
const pipeSize = 1 << 20

// Client works on one repository, with one command at a time. It adds the key of an SFTP server to KnownHosts.
type Client struct {
	Repository
	// RunDir is a directory in memory, for the SSH key. CacheDir gets restic's cache, which is encrypted.
	RunDir, CacheDir string
	// Warn gets the failures after which restic tries again. It may be nil.
	Warn func(string)
}

// Snapshot is one of restic's snapshots.
type Snapshot struct {
	ID, Hostname string
	// Tree is the hash of its content.
	Tree        string
	Time        time.Time
	Paths, Tags []string
}

// Run runs a command that may take any time.
func (c *Client) Run(ctx context.Context, args ...string) error { return c.run(ctx, nil, nil, args...) }

// Ask runs a command that moves little data, and returns its output.
func (c *Client) Ask(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, fmt.Errorf("no answer within %s", answerTimeout))
	defer cancel()
	var out bytes.Buffer
	err := c.run(ctx, nil, &out, args...)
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

// DamageError is the error of a check that has found damaged or missing data. Its text is restic's.
type DamageError string

func (e DamageError) Error() string { return string(e) }

// Check checks the structure of the repository, and reads one sample of its data. The samples from 1 to total together
// have all data.
func (c *Client) Check(ctx context.Context, sample, total int) error {
	return c.Run(ctx, "check", fmt.Sprintf("--read-data-subset=%d/%d", sample, total))
}

// Dump writes the file of a snapshot. It does not write to the repository.
func (c *Client) Dump(ctx context.Context, s Snapshot, to io.Writer) error {
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	enlarge(out)
	var copying errgroup.Group
	copying.Go(func() error {
		defer in.Close()                                                             // after a failure, this ends restic
		_, err := io.CopyBuffer(to, struct{ io.Reader }{in}, make([]byte, pipeSize)) // a file would use its own buffer
		return err
	})
	runErr := c.run(ctx, nil, out, "dump", "--quiet", "--no-lock", s.ID, s.Paths[0])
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
	var running sync.WaitGroup
	running.Go(func() {
		defer in.Close() // only after the failure is known, or write would report a broken pipe first
		err := c.run(ctx, in, nil, "backup", "--quiet", "--force", "--host="+host, "--tag="+strings.Join(tags, ","),
			"--stdin", "--stdin-filename="+file)
		if err != nil {
			fail(err)
		}
	})
	if err := write(ctx, out); err != nil {
		fail(err)
		// Newer releases of restic end, and remove their lock, only after their read has returned.
		defer time.AfterFunc(exitTime/2, func() { _ = out.Close() }).Stop()
	} else if err := out.Close(); err != nil {
		fail(err)
	}
	running.Wait()
	return context.Cause(ctx)
}
