package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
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
var inherited = regexp.MustCompile(`(?i)^(PATH|HOME|TMPDIR|SSL_CERT_\w+|\w+_PROXY)=`)

// run runs restic until it ends. in and out may be nil.
func (c *Client) run(ctx context.Context, in io.Reader, out io.Writer, args ...string) error {
	ssh, err := c.sshCommand()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.RunDir, 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(c.RunDir, "")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // or else it goes at the next boot
	for name, text := range map[string]string{keyFile: c.SSHKey + "\n", knownHostsFile: c.KnownHosts} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	said := &messages{warn: c.Warn}
	cmd := exec.CommandContext(ctx, "restic", append(args, "--option=sftp.command="+ssh, "--cache-dir="+c.CacheDir)...)
	cmd.Dir = dir
	cmd.Env = c.environment()
	cmd.SysProcAttr = processAttributes()
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = said
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = exitTime
	runtime.LockOSThread() // the end of the thread that has started restic would kill it
	defer runtime.UnlockOSThread()
	if err = cmd.Start(); err == nil {
		// When memory runs out, the kernel should rather kill restic than a database. Other systems lack this file.
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("500"), 0o600)
		err = cmd.Wait()
	}
	if err != nil {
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
	c.KnownHosts = string(learned)
	return err
}

func (c *Client) environment() []string {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool { return !inherited.MatchString(variable) })
	for name, value := range c.Env {
		env = append(env, name+"="+value)
	}
	return append(env, "TZ=UTC", "RESTIC_REPOSITORY="+c.Address, "RESTIC_PASSWORD="+c.Password)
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
	case hasExited && strings.Contains(m.text, "repository contains errors"):
		return DamageError("restic: " + firstLine(m.text))
	case hasExited && m.text != "":
		return errors.New("restic: " + oneLine(m.text))
	}
	return errors.New(strings.TrimSuffix(fmt.Sprintf("restic: %v: %s", err, oneLine(m.text)), ": "))
}
