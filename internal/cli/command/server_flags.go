package command

import (
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/daemon/apiserver"
	"github.com/skep/skep/internal/lib/format"
)

// ServerFlags are the flags of the API endpoint, which manage and daemon have in common.
type ServerFlags struct {
	hosts           []string
	TLS             apiserver.TLSFiles
	insecure, cors  bool
	plugins         []string
	metricsAddr     string
	shutdownTimeout string
}

// Add adds the flags. defaultHost describes the default of -H in the help text.
func (f *ServerFlags) Add(flags *pflag.FlagSet, defaultHost string) {
	flags.StringArrayVarP(&f.hosts, "host", "H", nil, "`ADDRESS` to listen on: unix:///path, tcp://host:port, or fd:// for systemd socket activation; can be repeated (default: "+defaultHost+")")
	flags.BoolVar(&f.insecure, "insecure", false, "allow plaintext TCP on addresses other than loopback")
	flags.BoolVar(&f.TLS.Enable, "tls", false, "use TLS; implied by --tlsverify")
	flags.BoolVar(&f.TLS.Verify, "tlsverify", false, "use TLS, and require clients and engines to have a certificate signed by --tlscacert")
	flags.StringVar(&f.TLS.CA, "tlscacert", "", "`FILE` with the CA certificate that verifies clients and engines")
	flags.StringVar(&f.TLS.Cert, "tlscert", "", "`FILE` with skep's TLS certificate")
	flags.StringVar(&f.TLS.Key, "tlskey", "", "`FILE` with the private key of --tlscert")
	flags.BoolVar(&f.cors, "api-enable-cors", false, "allow web pages from any origin to call the API (CORS)")
	flags.BoolVar(&f.cors, "cors", false, "short for --api-enable-cors")
	flags.StringArrayVar(&f.plugins, "authorization-plugin", nil, "Docker authorization `PLUGIN` that approves each request; can be repeated")
	flags.StringVar(&f.metricsAddr, "metrics-addr", "", "`ADDRESS` that serves /metrics and /debug/pprof, such as 127.0.0.1:9323; other than loopback only with --insecure")
	flags.StringVar(&f.shutdownTimeout, "shutdown-timeout", "10s", "`DURATION` to wait for requests in progress when skep stops")
}

// ServerConfig returns the configuration that the flags describe.
func (f *ServerFlags) ServerConfig() apiserver.Config {
	return apiserver.Config{
		Hosts: f.hosts, TLS: f.TLS, Insecure: f.insecure, CORS: f.cors, AuthZPlugins: f.plugins, MetricsAddr: f.metricsAddr,
	}
}

// Grace returns the value of --shutdown-timeout.
func (f *ServerFlags) Grace() (time.Duration, error) {
	d, err := time.ParseDuration(f.shutdownTimeout)
	if err != nil || d <= 0 {
		return 0, Usagef("--shutdown-timeout should be a positive duration such as 10s, not %q", f.shutdownTimeout)
	}
	return d, nil
}

// ConnectProcess completes the server configuration with SIGHUP handling, inherited sockets and systemd
// notification. The returned function stops the signal handling.
func ConnectProcess(cmd *cobra.Command, server *apiserver.Config) (done func()) {
	server.Experimental, _ = cmd.Flags().GetBool(ExperimentalFlag) // all commands have the flag
	hangup := make(chan os.Signal, 1)                              // one pending signal is enough
	signal.Notify(hangup, syscall.SIGHUP)
	server.Reload = hangup
	server.Inherited = apiserver.InheritedSockets()
	server.Notify = apiserver.NotifySystemd
	return func() { signal.Stop(hangup) }
}

// CheckStateDir refuses a relative path, and a directory of a newer version.
func CheckStateDir(path string) error {
	if !filepath.IsAbs(path) {
		return Usagef("--state-dir should be an absolute path, not %q", path)
	}
	return format.CheckDir(path, "skep state 1")
}

// RegisterNodeNames adds the flag --node-names, which manage and daemon have in common.
func RegisterNodeNames(flags *pflag.FlagSet, to *bool) {
	flags.BoolVar(to, "node-names", false, "list containers, networks and volumes of a single node as NODE/name, like standalone Docker Swarm")
}

// HostsOf returns the addresses to listen on that the environment has, or else the given one.
func HostsOf(getenv func(string) string, otherwise string) []string {
	list := FirstEnv(getenv, "SKEP_HOST", "SWARM_HOST")
	if list == "" {
		return []string{otherwise}
	}
	hosts := strings.Split(list, ",")
	for i, host := range hosts {
		hosts[i] = strings.TrimSpace(host)
	}
	return hosts
}
