package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/skep/skep/internal/daemon/apiserver"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/api/authn"
)

// userEndpoints are the listeners of --user-listen and --user-socket. Unlike on all others, no client is an admin
// there unless its user is.
type userEndpoints struct {
	auth      *authn.Authenticator
	listeners []net.Listener
}

// openUserEndpoints opens the listeners that are configured. The caller must call close.
func (d *nodeDaemon) openUserEndpoints() (*userEndpoints, error) {
	e := &userEndpoints{auth: authn.New(d.node, d.cfg.Logger)}
	if address := d.cfg.Node.UserListen; address != "" {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return nil, fmt.Errorf("--user-listen: %w", err)
		}
		host, _, _ := net.SplitHostPort(address)
		hostname, _ := os.Hostname() // the certificate does without it
		hosts := append([]string{host, hostname}, d.cfg.UserHostnames...)
		e.listeners = append(e.listeners, tls.NewListener(l, e.auth.TLS(hosts)))
	}
	if path := d.cfg.Node.UserSocket; path != "" {
		l, err := dockerapi.Listen("unix://"+path, dockerapi.ListenOptions{})
		if err == nil {
			e.listeners = append(e.listeners, l)
			err = os.Chmod(path, 0o666) // each request is checked by its UID
		}
		if err != nil {
			e.close()
			return nil, fmt.Errorf("--user-socket: %w", err)
		}
	}
	return e, nil
}

func (e *userEndpoints) close() {
	for _, l := range e.listeners {
		_ = l.Close()
	}
}

// serveUsers serves users until ctx is done and their requests have ended.
func (d *nodeDaemon) serveUsers(ctx context.Context, server *apiserver.Server) {
	if len(d.users.listeners) == 0 {
		return
	}
	var checks sync.WaitGroup
	defer checks.Wait()
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	defer served()
	checks.Go(func() { panics.Loop(serving, "check the sessions of users", d.users.auth.Run) })
	server.ServeUsers(ctx, d.users.auth.Wrap(d.handler), d.users.listeners)
}
