package machine

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/install/packagedir"
	"github.com/skep/skep/internal/lib/words"
)

// Facts describe a machine. Without systemd, only Hostname and SSHPort are known.
type Facts struct {
	Hostname   string
	SSHPort    uint16
	HasSystemd bool
	// Kind is the kind of packages that the machine takes. It is zero without apt and dnf.
	Kind packagedir.Kind
	// Missing has the tools that the machine lacks.
	Missing []Tool
	// CanListAddresses is set if the machine has the program ip.
	CanListAddresses bool
	// Addresses are in the kernel's order. Those of the machine's own containers and virtual machines are left out.
	Addresses []Address
	// Free is the free space in bytes on the disk of FullestDir, which has the least among the directories that packages use.
	Free       uint64
	FullestDir string
	// NeedsGroup is set if the user is not root, and not in the group docker.
	NeedsGroup bool

	// HasDockerSocket is set if the unit docker.socket exists. IsDockerEnabled is set if that socket is open, and the engine
	// starts at each boot.
	HasDockerSocket, IsDockerEnabled bool
	// IsDockerForeign is set if the machine has Docker as a snap, or Podman under the name docker.
	IsDockerForeign bool
	// EngineVersion is empty unless the engine has answered.
	EngineVersion   string
	IsInDockerSwarm bool

	// Skep is the version of the package, or empty. IsSkepComplete is false if its installation was interrupted.
	Skep           packagedir.Version
	IsSkepComplete bool
	// RunsDaemon and RunsManage are set if skep daemon or skep manage has skep's socket.
	RunsDaemon, RunsManage bool
	// IsCrashing is set if skep daemon does not stay up: systemd has given up on it, or has had to restart it within crashMemory.
	// It implies RunsDaemon.
	IsCrashing bool
	// HasIdentity is set if the machine has the certificate of a node.
	HasIdentity bool
	// IsSocketOn is set after skep socket on.
	IsSocketOn bool

	// FirewallManager is the machine's own firewall, if one is active.
	FirewallManager FirewallManager
	// RulesChecksum is the [Firewall.Checksum] of skep's own rules. It is empty unless they are in effect.
	RulesChecksum string
}

// Address is an address of a machine.
type Address struct {
	netip.Addr
	// IsSecondary is set if its interface has an earlier address of the same family. Floating addresses are secondary.
	IsSecondary bool
}

// Tool is a program that skep needs. Its value is its name for people.
type Tool string

// The tools.
const (
	Engine    Tool = "Docker"
	DockerCLI Tool = "the docker command"
	Restic    Tool = "restic"
	NFTables  Tool = "nftables"
	SSH       Tool = "ssh"
)

// toolSource says how a tool is recognized, and which package has it.
type toolSource struct {
	tool              Tool
	program, deb, rpm string
}

// toolSources is never changed.
var toolSources = []toolSource{
	{Engine, "dockerd", "docker.io", "moby-engine"},
	{DockerCLI, "docker", "docker-cli", "/usr/bin/docker"},
	{Restic, "restic", "restic", "restic"},
	{NFTables, "nft", "nftables", "nftables"},
	{SSH, "ssh", "openssh-client", "openssh-clients"},
}

func (t Tool) packageFor(format packagedir.Format) string {
	source := toolSources[slices.IndexFunc(toolSources, func(s toolSource) bool { return s.tool == t })]
	if format == packagedir.Deb {
		return source.deb
	}
	return source.rpm
}

// internalInterface matches the interfaces that lead to the machine's own containers and virtual machines.
var internalInterface = regexp.MustCompile(`^(docker|skep|veth|virbr|lx[cd]br|incusbr|cni|podman|br-[0-9a-f]{12}$)`)

// parseFacts reads the output of survey.sh. It skips lines that it does not understand.
func parseFacts(output string) Facts {
	lines := map[string][]string{} // the rest of each line, by its first word
	for line := range strings.Lines(output) {
		key, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		lines[key] = append(lines[key], words.Printable(rest))
	}
	has := func(key string) bool { return len(lines[key]) > 0 }
	value := func(key string) string { return strings.Join(lines[key][:min(1, len(lines[key]))], "") }
	f := Facts{
		Hostname:         value("hostname"),
		HasSystemd:       has("systemd"),
		Kind:             packagedir.Kind{Format: packagedir.Format(value("format")), Arch: value("arch")},
		CanListAddresses: slices.Contains(lines["program"], "ip"),
		Addresses:        parseAddresses(lines["address"]),
		NeedsGroup:       has("needs-group"),
		HasDockerSocket:  has("docker-socket"),
		IsDockerEnabled:  has("docker-enabled"),
		IsDockerForeign:  has("docker-foreign"),
		IsSkepComplete:   value("package") == "installed",
		RunsDaemon:       has("daemon"),
		RunsManage:       has("manage"),
		HasIdentity:      has("identity"),
		IsSocketOn:       has("socket-on"),
		FirewallManager:  FirewallManager(value("firewall")),
		RulesChecksum:    value("rules"),
	}
	// dpkg remembers the version of a removed package.
	if status := value("package"); status != "config-files" && status != "not-installed" {
		f.Skep = packagedir.Version(value("skep"))
	}
	f.IsCrashing = isCrashing(value("service"))
	f.RunsDaemon = f.RunsDaemon || f.IsCrashing
	version, swarmState, _ := strings.Cut(value("engine"), " ")
	f.EngineVersion = version
	f.IsInDockerSwarm = swarmState != "" && swarmState != "inactive"
	for _, source := range toolSources {
		if !slices.Contains(lines["program"], source.program) {
			f.Missing = append(f.Missing, source.tool)
		}
	}
	for _, line := range lines["free"] {
		dir, text, _ := strings.Cut(line, " ")
		kibibytes, err := strconv.ParseUint(text, 10, 53)
		if err == nil && (f.FullestDir == "" || kibibytes<<10 < f.Free) {
			f.FullestDir = dir
			f.Free = kibibytes << 10
		}
	}
	return f
}

// crashMemory is how long skep daemon must run after a crash until it counts as staying up.
const crashMemory = 5 * time.Minute

// isCrashing reads a line such as "enabled running 3 12". It has the unit's file state and its substate, the number of automatic
// restarts, and the seconds since the last start.
func isCrashing(line string) bool {
	var fileState, state string
	var restarts, seconds int
	if _, err := fmt.Sscan(line, &fileState, &state, &restarts, &seconds); err != nil {
		return false
	}
	switch {
	case strings.Contains(state, "auto-restart"):
		return true
	case state == "failed":
		return fileState == "enabled"
	case state == "dead":
		return false
	}
	return restarts > 0 && time.Duration(seconds)*time.Second < crashMemory
}

// parseAddresses reads lines such as "eth0 192.0.2.1/24". An address with a peer has no prefix length.
func parseAddresses(lines []string) []Address {
	type family struct {
		link string
		is4  bool
	}
	seen := map[family]bool{}
	var addresses []Address
	for _, line := range lines {
		link, prefix, _ := strings.Cut(line, " ")
		text, _, _ := strings.Cut(prefix, "/")
		address, err := netip.ParseAddr(text)
		if err != nil || address.Zone() != "" || internalInterface.MatchString(link) {
			continue
		}
		key := family{link, address.Is4()}
		addresses = append(addresses, Address{Addr: address, IsSecondary: seen[key]})
		seen[key] = true
	}
	return addresses
}
