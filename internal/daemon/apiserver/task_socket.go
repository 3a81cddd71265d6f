package apiserver

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/faultlog"
)

// OpenTaskSocket opens a socket for tasks, or takes it from the service manager. It returns nil after an error.
func (s *Server) OpenTaskSocket(path string) (l net.Listener) {
	if len(s.cfg.Inherited) > 0 {
		for i, l := range s.listeners {
			if l.Addr().Network() == "unix" && l.Addr().String() == path {
				s.listeners = append(s.listeners[:i:i], s.listeners[i+1:]...)
				return l
			}
		}
	}
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		l, err = dockerapi.Listen("unix://"+path, dockerapi.ListenOptions{})
	}
	if err != nil {
		s.logger.Warn("cannot open an API socket for tasks; tasks that need it do not reach the swarm API",
			"path", path, "err", err,
			faultlog.UntilRestart(path))
		return nil
	}
	// Containers that mount the socket can be started while skep is not running.
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	return l
}

// OpenReadSocket is like OpenTaskSocket, for a socket that every user in a container may use. Its directory keeps
// the users of the machine out.
func (s *Server) OpenReadSocket(path string) (l net.Listener) {
	l = s.OpenTaskSocket(path)
	// After a change of the run directory, the service manager still passes the former socket, which tasks may have
	// mounted. Serve must not offer the whole API there.
	name := "/" + filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path)
	s.listeners = slices.DeleteFunc(s.listeners, func(other net.Listener) bool {
		isFormer := len(s.cfg.Inherited) > 0 && strings.HasSuffix(other.Addr().String(), name)
		if isFormer {
			_ = other.Close()
		}
		return isFormer
	})
	if l == nil {
		return nil
	}
	err := os.Chmod(filepath.Dir(path), 0o700)
	if err == nil {
		err = os.Chmod(path, 0o666)
	}
	if err != nil {
		s.logger.Warn("cannot change the mode of the socket for skep.socket=read; only root can use it", "err", err,
			faultlog.UntilRestart(path))
	}
	return l
}

// ServeTasks serves API requests of tasks until ctx is done and the requests in progress have
// ended.
func (s *Server) ServeTasks(ctx context.Context, h http.Handler, l net.Listener) {
	if err := s.newServer(h).Serve(ctx, l); err != nil {
		s.logger.Error("cannot serve the API socket for tasks any more", "err", err,
			faultlog.UntilRestart("socket for tasks"))
	}
}
