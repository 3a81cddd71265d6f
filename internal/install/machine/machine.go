// Package machine examines and changes one machine for skep install. The work is done by the scripts in the folder scripts.
// Each change may be repeated. The package decides nothing.
package machine

import (
	"context"
	_ "embed" // for the scripts
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/install/packagedir"
	"github.com/skep/skep/internal/install/rootshell"
	"github.com/skep/skep/internal/skepclient"
)

// The scripts are never changed.
var (
	//go:embed scripts/survey.sh
	surveyScript string
	//go:embed scripts/probe.sh
	probeScript string
	//go:embed scripts/change.sh
	changePrelude string
	//go:embed scripts/tools.sh
	toolsScript string
	//go:embed scripts/skep.sh
	skepScript string
	//go:embed scripts/firewall.sh
	firewallScript string
)

const (
	// readTimeout limits a script that changes nothing.
	readTimeout = 2 * time.Minute
	// changeTimeout limits an upload or a change, which may download Docker Engine over a slow line.
	changeTimeout = time.Hour
)

// Machine is a machine with a root shell.
type Machine struct {
	shell *rootshell.Shell
}

// New returns the machine of a shell.
func New(shell *rootshell.Shell) *Machine { return &Machine{shell: shell} }

// Connect returns a client of skep daemon on the machine. The first request opens a connection. The caller closes the client.
func (m *Machine) Connect() (*skepclient.Client, error) {
	dial := m.shell.Dialer("exec docker -H unix:///run/skep.sock system dial-stdio")
	// The path is never opened. With a socket's address, the client uses no HTTP proxy.
	docker, err := client.New(client.WithHost("unix:///run/skep.sock"), client.WithDialContext(dial))
	if err != nil {
		return nil, err
	}
	return skepclient.New(docker), nil
}

// Survey returns the facts of the machine.
func (m *Machine) Survey(ctx context.Context) (Facts, error) {
	output, err := m.read(ctx, surveyScript, nil)
	if err != nil {
		return Facts{}, fmt.Errorf("cannot be examined: %w", err)
	}
	facts := parseFacts(output)
	facts.SSHPort = m.shell.Port
	return facts, nil
}

// Probe connects to addresses at some TCP ports. For each address that answers, it returns the machine's own address on the
// way there.
func (m *Machine) Probe(ctx context.Context, addresses []netip.Addr, ports []uint16) (map[netip.Addr]netip.Addr, error) {
	values := map[string]string{"addresses": join(addresses, " "), "ports": join(ports, " ")}
	output, err := m.read(ctx, probeScript, values)
	if err != nil {
		return nil, fmt.Errorf("probe the network: %w", err)
	}
	sources := map[netip.Addr]netip.Addr{}
	for line := range strings.Lines(output) {
		first, second, _ := strings.Cut(strings.TrimSpace(line), " ")
		address, addressErr := netip.ParseAddr(first)
		source, sourceErr := netip.ParseAddr(second)
		if addressErr != nil || sourceErr != nil {
			return nil, fmt.Errorf("probe the network: unexpected output %q", line)
		}
		sources[address] = source
	}
	return sources, nil
}

// InstallTools installs tools from the distribution, and enables Docker Engine. A new engine gets live-restore.
func (m *Machine) InstallTools(ctx context.Context, format packagedir.Format, tools []Tool) error {
	var packages []string
	isNewEngine := false
	for _, tool := range tools {
		packages = append(packages, tool.packageFor(format))
		isNewEngine = isNewEngine || tool == Engine
	}
	return m.change(ctx, toolsScript, map[string]string{
		"format": string(format), "packages": strings.Join(packages, " "), "new_engine": strconv.FormatBool(isNewEngine),
	})
}

// InstallSkep uploads and installs a package. If skep daemon runs or has failed, it restarts.
func (m *Machine) InstallSkep(ctx context.Context, format packagedir.Format, path string) error {
	if err := m.upload(ctx, path); err != nil {
		return fmt.Errorf("upload %s: %w", path, err)
	}
	return m.change(ctx, skepScript, map[string]string{"format": string(format)})
}

func (m *Machine) upload(ctx context.Context, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	ctx, cancel := withLimit(ctx, changeTimeout)
	defer cancel()
	_, err = m.shell.Command(ctx, "flock /run/skep-install.lock cat >/var/cache/skep-install.upload", file)
	return err
}

// SetFirewall opens skep's ports to the peers, and closes them to all others.
func (m *Machine) SetFirewall(ctx context.Context, f Firewall) error {
	return m.change(ctx, firewallScript, map[string]string{
		"firewall": string(f.Manager), "peers": join(f.Peers, " "), "rules": f.Rules(),
		"tcp_ports": join(f.ControlPorts, ","), "udp_ports": join(f.dataPorts(), ","), "wire_port": fmt.Sprint(f.DataPort + 1),
	})
}

// Start runs skep socket on. If skep daemon runs already, it may restart.
func (m *Machine) Start(ctx context.Context) error { return m.change(ctx, "skep socket on", nil) }

// AddUserToGroup lets the user of sudo use Docker's socket, which a docker context needs.
func (m *Machine) AddUserToGroup(ctx context.Context) error {
	return m.change(ctx, `usermod --append --groups docker -- "$SUDO_USER"`, nil)
}

func (m *Machine) read(ctx context.Context, script string, values map[string]string) (string, error) {
	ctx, cancel := withLimit(ctx, readTimeout)
	defer cancel()
	return m.shell.Script(ctx, script, values)
}

func (m *Machine) change(ctx context.Context, script string, values map[string]string) error {
	ctx, cancel := withLimit(ctx, changeTimeout)
	defer cancel()
	_, err := m.shell.Script(ctx, changePrelude+"\n"+script, values)
	return err
}

func withLimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("the command has not ended within %.0f minutes", limit.Minutes()))
}

func join[T any](values []T, separator string) string {
	var texts []string
	for _, value := range values {
		texts = append(texts, fmt.Sprint(value))
	}
	return strings.Join(texts, separator)
}
