package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Identity describes an engine. It is immutable.
type Identity struct {
	ID     string // engine ID, independent of the address; in a swarm, the node ID
	OwnID  string // the ID that the engine reports for itself, also in a swarm
	Name   string // host name
	IP     string // address at which published ports are reachable; "" if unknown
	Labels map[string]string
	CPUs   int
	Memory int64 // bytes

	ServerVersion   string
	API, MinAPI     apiversion.Version
	OSType          string // linux, windows
	OperatingSystem string
	Architecture    string
	KernelVersion   string
	StorageDriver   string
	// ContainerdStore is set if the engine keeps its images in containerd.
	ContainerdStore bool

	// Skew is the engine's clock minus ours, 0 when less than two seconds.
	Skew time.Duration
	// engineTime is the engine's clock at some moment between asked and answered.
	engineTime, asked, answered time.Time
}

// ClockAt returns the range in which the engine's clock is at a time of this machine.
func (id *Identity) ClockAt(t time.Time) (earliest, latest time.Time) {
	return id.engineTime.Add(t.Sub(id.answered)), id.engineTime.Add(t.Sub(id.asked))
}

type infoAnswer struct {
	ID              string
	Name            string
	Labels          []string
	NCPU            int
	MemTotal        int64
	ServerVersion   string
	OSType          string
	OperatingSystem string
	Architecture    string
	KernelVersion   string
	Driver          string
	DriverStatus    [][2]string
	DockerRootDir   string
	SystemTime      string
}

type versionAnswer struct {
	APIVersion    string `json:"ApiVersion"`
	MinAPIVersion string
	Components    Components
}

// Components are the parts that an engine lists in its version.
type Components []struct{ Name string }

// builtinLabels are the constraint keys that every engine has; a label of the
// engine's own cannot stand in for them.
const (
	labelStorageDriver   = "storagedriver"
	labelKernelVersion   = "kernelversion"
	labelOperatingSystem = "operatingsystem"
	labelOSType          = "ostype"
	labelNode            = "node"
)

// askIdentity reads the engine's identity and checks whether skep supports the engine.
func (e *Engine) askIdentity(ctx context.Context) (*Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.CallTimeout)
	defer cancel()
	var version versionAnswer
	if err := e.getUnversioned(ctx, "/version", &version); err != nil {
		return nil, err
	}
	asked := time.Now()
	var info infoAnswer
	if err := e.getUnversioned(ctx, "/info", &info); err != nil {
		return nil, err
	}
	id, err := newIdentity(info, version)
	if err != nil {
		return nil, fmt.Errorf("engine at %s: %w", e.addr, err)
	}
	if e.cfg.Node != nil {
		// Engine IDs may be identical on cloned machines, or forged.
		id.ID, id.Name = e.cfg.Node()
	}
	id.asked, id.answered = asked, time.Now()
	id.engineTime, id.Skew = clock(info.SystemTime, id.asked, id.answered)
	id.IP = e.resolveIP(ctx)
	return id, nil
}

func newIdentity(info infoAnswer, version versionAnswer) (*Identity, error) {
	if info.NCPU <= 0 || info.MemTotal <= 0 || isManager(info.ServerVersion) {
		return nil, fmt.Errorf("cannot get resources for this engine, make sure it is a Docker Engine, not a cluster manager")
	}
	if version.Components.IsPodman() {
		info.ID = podmanID(info)
	}
	api, err := apiversion.Parse(version.APIVersion)
	if err != nil {
		return nil, err
	}
	if err := apiversion.CheckEngine(info.ServerVersion, api); err != nil {
		return nil, err
	}
	if info.ID == "" {
		return nil, errors.New("the engine has no ID")
	}
	minAPI := apiversion.Min
	if version.MinAPIVersion != "" {
		if minAPI, err = apiversion.Parse(version.MinAPIVersion); err != nil {
			return nil, err
		}
	}
	id := &Identity{
		ID: info.ID, OwnID: info.ID, Name: info.Name, CPUs: info.NCPU, Memory: info.MemTotal,
		ServerVersion: info.ServerVersion, API: api, MinAPI: minAPI,
		OSType: info.OSType, OperatingSystem: info.OperatingSystem, Architecture: info.Architecture,
		KernelVersion: info.KernelVersion, StorageDriver: info.Driver,
		ContainerdStore: IsContainerdStore(info.DriverStatus),
	}
	id.Labels, err = engineLabels(info)
	return id, err
}

// IsContainerdStore reports whether the DriverStatus of an engine's info is that of containerd's image store.
func IsContainerdStore(driverStatus [][2]string) bool {
	return slices.Contains(driverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"})
}

// isManager reports whether a server version belongs to skep or standalone Swarm instead of an
// engine.
func isManager(serverVersion string) bool {
	return strings.HasPrefix(serverVersion, "skep/") || strings.HasPrefix(serverVersion, "swarm/")
}

// IsPodman reports whether the engine is Podman.
func (all Components) IsPodman() bool {
	return slices.ContainsFunc(all, func(c struct{ Name string }) bool { return c.Name == "Podman Engine" })
}

// podmanID returns a stable ID for Podman, which returns a random ID in each response. It
// assumes one engine per host and storage directory.
func podmanID(info infoAnswer) string { return "podman:" + info.Name + ":" + info.DockerRootDir }

func engineLabels(info infoAnswer) (map[string]string, error) {
	builtin := map[string]string{
		labelStorageDriver:   info.Driver,
		labelKernelVersion:   info.KernelVersion,
		labelOperatingSystem: info.OperatingSystem,
		labelOSType:          info.OSType,
	}
	labels := make(map[string]string, len(info.Labels)+len(builtin))
	for _, l := range info.Labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok {
			return nil, fmt.Errorf("its label %q is not of the form key=value", l)
		}
		if key != labelNode {
			labels[key] = value
		}
	}
	maps.Copy(labels, builtin)
	return labels, nil
}

// LabelList returns all labels, including the built-in ones, as sorted key=value strings.
func (id *Identity) LabelList() []string {
	out := make([]string, 0, len(id.Labels))
	for k, v := range id.Labels {
		out = append(out, k+"="+v)
	}
	slices.Sort(out)
	return out
}

// clock returns the engine's time and its offset from the local clock. Offsets below two seconds
// or within the round trip time are returned as zero.
func clock(systemTime string, asked, answered time.Time) (engine time.Time, skew time.Duration) {
	t, err := time.Parse(time.RFC3339Nano, systemTime)
	if err != nil {
		return answered, 0
	}
	middle := asked.Add(answered.Sub(asked) / 2)
	skew = t.Sub(middle)
	if skew.Abs() < max(2*time.Second, answered.Sub(asked)) {
		skew = 0
	}
	return t, skew
}

// resolveIP returns the address at which the engine's published ports are reachable, or "" if
// there is none.
func (e *Engine) resolveIP(ctx context.Context) string {
	if e.cfg.IP != nil {
		return e.cfg.IP()
	}
	if e.addr.Network != "tcp" {
		return ""
	}
	host, _, err := net.SplitHostPort(e.addr.Target)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil {
		return ip.String()
	}
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil || len(ips) == 0 {
		return ""
	}
	return ips[0]
}
