package swarmcmd

import (
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/daemon"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/node"
)

// userListenFlags are the flags of `skep daemon` with which a manager serves users.
type userListenFlags struct {
	listen, socket string
	hostnames      []string
}

func (f *userListenFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.listen, "user-listen", "",
		"`ADDRESS` at which a manager serves the users of skep user add over TLS, such as :2376 (default: none)")
	flags.StringArrayVar(&f.hostnames, "user-hostname", nil,
		"another `NAME` or IP address for the certificate of --user-listen; can be repeated")
	flags.StringVar(&f.socket, "user-socket", "",
		"`PATH` of a socket at which a manager serves the accounts of skep user add --uid, such as "+
			"/run/skep-users.sock (default: none)")
}

// apply validates the flags and adds them to a configuration that has its hosts and its engine.
func (f *userListenFlags) apply(cfg *daemon.DaemonConfig) error {
	listen, socket := strings.TrimPrefix(f.listen, "tcp://"), strings.TrimPrefix(f.socket, "unix://")
	if f.listen != "" {
		if _, err := users.SplitAddress(listen); err != nil {
			return command.Usagef("--user-listen: %w", err)
		}
		if strings.HasSuffix(listen, ":"+node.DefaultPort) {
			return command.Usagef("--user-listen: the port %s is for nodes: choose another, such as 2376", node.DefaultPort)
		}
	} else if len(f.hostnames) > 0 {
		return command.Usagef("--user-hostname needs --user-listen")
	}
	for _, name := range f.hostnames {
		if !users.IsHost(name) {
			return command.Usagef("--user-hostname: want a name or IP address without a port, not %q", name)
		}
	}
	if f.socket != "" && !filepath.IsAbs(socket) {
		return command.Usagef("--user-socket should be an absolute path, not %q", f.socket)
	}
	for _, other := range append([]string{cfg.Engine}, cfg.Hosts...) {
		if socket != "" && sameSocket("unix://"+socket, other) {
			return command.Usagef("--user-socket %s is the socket of -H or --engine: choose another path", socket)
		}
	}
	cfg.Node.UserListen, cfg.Node.UserSocket, cfg.UserHostnames = listen, socket, f.hostnames
	return nil
}
