package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lib/words"
)

const (
	// exitTime is how long restic may take to remove its lock after an interrupt.
	exitTime = 10 * time.Second
	// maxMessages is how many bytes of restic's latest output are kept.
	maxMessages = 16 << 10
	// maxError is how many bytes of that output an error may quote.
	maxError = 500
)

// inherited matches the variables that restic gets from this process. Others could make managers differ.
var inherited = regexp.MustCompile(`(?i)^(PATH|HOME|TMPDIR|TEMP|LOCALAPPDATA|SYSTEMROOT|SSL_CERT_\w+|\w+_PROXY)=`)

// command is one run of restic.
type command struct {
	args []string
	// in and out may be nil.
	in  io.Reader
	out io.Writer
	// patience is how long restic may be silent. The time does not count while waitsForSkep, which may be nil, is set.
	patience     time.Duration
	waitsForSkep *atomic.Bool
}

// run runs restic until it ends.
func (c *Client) run(ctx context.Context, job command) error {
	if err := os.MkdirAll(c.RunDir, 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(c.RunDir, "")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // or else it goes at the next boot
	if err := c.writeFiles(dir); err != nil {
		return err
	}
	flags, err := c.flags(job.args[0])
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	said := &messages{warn: c.Warn}
	cmd := exec.CommandContext(ctx, "restic", slices.Concat(job.args, flags)...)
	cmd.Dir = dir
	cmd.Env = c.environment()
	cmd.Stdin = job.in
	cmd.Stdout = job.out
	cmd.Stderr = said
	if err := job.supervise(ctx, cmd, fail); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		sshErrors, _ := os.ReadFile(filepath.Join(dir, sshErrorsFile)) // it exists only if ssh has run
		if len(sshErrors) > 0 {
			said.text = strings.TrimSpace(said.text) + "; " + string(sshErrors)
		}
		return said.explain(err)
	}
	learned, err := os.ReadFile(filepath.Join(dir, knownHostsFile))
	if c.KnownHosts == "" && len(learned) > 0 {
		c.KnownHosts = string(learned)
	}
	return err
}

// supervise starts a process, and waits for its end. It calls fail if the process is silent for too long.
func (job command) supervise(ctx context.Context, cmd *exec.Cmd, fail context.CancelCauseFunc) error {
	cmd.SysProcAttr = processAttributes()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = exitTime
	runtime.LockOSThread() // the end of the thread that has started restic would kill it
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return err
	}
	// When memory runs out, the kernel should rather kill restic than a database. Other systems lack this file.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("500"), 0o600)
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	watching.Go(func() {
		if job.awaitSilence(ctx, func() (activity, error) { return activityOf(cmd.Process.Pid) }) {
			fail(fmt.Errorf("no answer within %s", job.patience))
		}
	})
	return cmd.Wait()
}

// writeFiles puts the files that restic and ssh read into their working directory. Those of variables have their names.
func (c *Client) writeFiles(dir string) error {
	files := map[string][]byte{keyFile: []byte(c.SSHKey + "\n"), knownHostsFile: []byte(c.KnownHosts)}
	maps.Copy(files, c.Files)
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// flags returns the flags for one of restic's commands.
func (c *Client) flags(name string) ([]string, error) {
	ssh, err := c.sshCommand()
	if err != nil {
		return nil, err
	}
	flags := []string{"--option=sftp.command=" + ssh}
	// Each snapshot is a small file that takes several round trips, and a check reads them all. These "connections" are only
	// requests in one SFTP session. An upload would need a temporary file for each, so it keeps restic's five.
	if name != "backup" && name != "prune" {
		flags = append(flags, "--option=sftp.connections=20")
	}
	if c.CacheDir != "" {
		flags = append(flags, "--cache-dir="+c.CacheDir)
	}
	if c.LimitUpload > 0 {
		flags = append(flags, fmt.Sprint("--limit-upload=", max(c.LimitUpload>>10, 1)))
	}
	if c.Files[CACert] != nil {
		flags = append(flags, "--cacert="+CACert)
	}
	if c.Files[ClientCert] != nil {
		flags = append(flags, "--tls-client-cert="+ClientCert)
	}
	return flags, nil
}

func (c *Client) environment() []string {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool { return !inherited.MatchString(variable) })
	for name, value := range c.Env {
		env = append(env, name+"="+value)
	}
	for name := range c.Files {
		env = append(env, name+"="+name)
	}
	// Without GODEBUG, restic would hand its buffers back to the kernel all the time, and fault them in again.
	return append(env, "TZ=UTC", "GODEBUG=madvdontneed=0", "RESTIC_REPOSITORY="+c.Address, "RESTIC_PASSWORD="+c.Password)
}

// messages is the standard error of restic.
type messages struct {
	text string
	warn func(string)
}

func (m *messages) Write(p []byte) (int, error) {
	m.text = m.text[max(0, len(m.text)-maxMessages):] + string(p)
	if m.warn != nil && strings.Contains(string(p), "retrying") {
		m.warn("restic: " + oneLine(string(p)))
	}
	return len(p), nil
}

// noise matches the lines of stack traces, and a question that does not help.
var noise = regexp.MustCompile(`(?m)^(\t.*|(github\.com/|golang\.org/|main\.|runtime\.).*|Is there a repository.*\n.*)$`)

func oneLine(text string) string {
	text = strings.Join(strings.Fields(noise.ReplaceAllString(withoutLogins(text), "")), " ")
	return words.Printable(strings.ToValidUTF8(text[max(0, len(text)-maxError):], ""))
}

// firstLine returns the beginning of a text. After a failed check, that has the first damage, and the end only advice.
func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return oneLine(words.Shorten(line, maxError/2))
}

var (
	refusedDeletion = regexp.MustCompile(`(?i)(remove|removed|delete).*(403 Forbidden|\(403\)|Access ?Denied)`)
	damagedData     = regexp.MustCompile(`.*(ciphertext verification failed|returned invalid hash|invalid data returned).*`)
)

// explain returns the error for a failed run. Before release 0.17, restic has the same exit status for all failures.
func (m *messages) explain(err error) error {
	_, holder, isLocked := strings.Cut(m.text, "repository is already locked ")
	_, hasExited := errors.AsType[*exec.ExitError](err)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("restic is not installed; install it on each manager")
	case isLocked:
		holder, _, _ = strings.Cut(holder, " (UID")
		return fmt.Errorf("the repository is locked %s; try again later. If that program has ended, its lock "+
			"expires within 30 minutes, and skep snapshot check on that machine removes it at once", oneLine(holder))
	case strings.Contains(m.text, "wrong password"):
		return errors.New("the password of the repository is wrong")
	case strings.Contains(m.text, "Host key verification failed"):
		return errors.New("the SSH key of the server has changed; if that is right, set the repository up again")
	case strings.Contains(m.text, `Write: sftp: "Failure"`): // OpenSSH has no status for a full disk
		return errors.New("the SFTP server cannot write to the repository; check whether its disk or its quota is full")
	case strings.Contains(m.text, "certificate signed by unknown authority"):
		return errors.New("the certificate of the server is not trusted; set " + CACert + " to the file with that certificate, " +
			"or with that of its authority, and repeat the command. For the managers, that is skep snapshot setup")
	case refusedDeletion.MatchString(m.text):
		return errors.New("the repository refuses deletions; if it is append-only, run skep snapshot setup --keep all, " +
			"and skep snapshot prune on a machine that may delete")
	case hasExited && strings.Contains(m.text, "repository contains errors"):
		return DamageError("restic: " + firstLine(m.text))
	case hasExited && damagedData.MatchString(m.text):
		return DamageError("restic: " + oneLine(damagedData.FindString(m.text)))
	case hasExited && m.text != "":
		return errors.New("restic: " + oneLine(m.text))
	}
	return errors.New(strings.TrimSuffix(fmt.Sprintf("restic: %v: %s", err, oneLine(m.text)), ": "))
}
