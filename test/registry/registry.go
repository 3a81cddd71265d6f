//go:build linux

package registry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/skep/skep/internal/lab"
)

const (
	// Host is the registry's address in a lab with the default subnet.
	Host = "10.99.0.1:5000"
	// EngineFlag lets an engine use the registry, which has no certificate.
	EngineFlag = "--insecure-registry=" + Host
	// User is the name of the only user.
	User = "deployer"
	// Program is the registry's executable, from Debian's package of that name.
	Program = "docker-registry"
)

const configFormat = `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: %[1]s/store}}
auth: {htpasswd: {realm: lab, path: %[1]s/htpasswd}}
http: {net: unix, addr: %[1]s/socket, relativeurls: true, secret: lab}
`

// Registry is a running registry and its proxy. Its methods are not for concurrent use.
type Registry struct {
	lab      *lab.Lab
	dir      string
	process  *exec.Cmd
	direct   *http.Transport // past the proxy
	proxy    *http.Server    // nil while connections are refused
	listener net.Listener    // the proxy's
	password string

	mu    sync.Mutex // guards fault
	fault Fault
}

// Start starts a registry in the LAN of a running lab. The caller must close it.
func Start(ctx context.Context, l *lab.Lab, password string) (*Registry, error) {
	dir, err := os.MkdirTemp("", "reg") // short enough for a unix socket
	if err != nil {
		return nil, err
	}
	r := &Registry{lab: l, dir: dir}
	r.direct = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "socket"))
	}}
	if err := r.start(ctx, password); err != nil {
		return nil, errors.Join(fmt.Errorf("start the registry: %w", err), r.Close())
	}
	return r, nil
}

func (r *Registry) start(ctx context.Context, password string) error {
	config := filepath.Join(r.dir, "config.yml")
	err := errors.Join(os.WriteFile(config, fmt.Appendf(nil, configFormat, r.dir), 0o600), r.SetPassword(password))
	if err != nil {
		return err
	}
	process := r.lab.Command(context.Background(), lab.Hub, Program, "serve", config) // it runs until Close
	if err := process.Start(); err != nil {
		return err
	}
	r.process = process
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		_, err := r.request(ctx, http.MethodGet, "/v2/", "", nil)
		if err == nil {
			return r.SetFault(ctx, Fault{})
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// Password returns the present password of User.
func (r *Registry) Password() string { return r.password }

// SetPassword replaces the password of User. The former one is refused from then on.
func (r *Registry) SetPassword(password string) error {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		return err
	}
	path := filepath.Join(r.dir, "htpasswd")
	if err := os.WriteFile(path+".new", fmt.Appendf(nil, "%s:%s\n", User, hash), 0o600); err != nil {
		return err
	}
	// The registry reads the file again if its time differs, and the file system's clock is coarse.
	if err := os.Chtimes(path+".new", time.Time{}, time.Now()); err != nil {
		return err
	}
	r.password = password
	return os.Rename(path+".new", path)
}

// Close stops the registry and removes its images.
func (r *Registry) Close() error {
	err := r.closeProxy()
	r.direct.CloseIdleConnections()
	if r.process != nil {
		err = errors.Join(err, r.process.Process.Signal(syscall.SIGTERM))
		_ = r.process.Wait() // it was terminated
	}
	return errors.Join(err, os.RemoveAll(r.dir))
}
