// Package engineinfo describes this machine to the swarm's managers, from the local engine's /info and
// /plugins.
package engineinfo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Describer reads the description of this machine from the local engine. While the engine is down or slow,
// the last description is used.
type Describer struct {
	// Hostname replaces the engine's hostname, unless it is empty. Set it before the first call.
	Hostname string

	engine *engine.Engine // only sends requests: it is never run
	// questions asks Run to read /info. Run sends the answer, or nil, to the channel that it receives.
	questions chan chan<- *engineInfo

	mu      sync.Mutex
	info    *engineInfo     // nil before the engine has answered; guarded by mu
	plugins []managedPlugin // guarded by mu
}

const (
	// patience is how long Describe and CheckVersion wait. It is short, because the node's start waits for them.
	patience = 2 * time.Second
	// requestTimeout is long, because the engine runs programs for /info and /version. A request that is
	// canceled and repeated only makes a slow engine slower.
	requestTimeout = 2 * time.Minute
)

// New returns a Describer for the engine at address. It does not connect.
func New(address string, dial engine.DialFunc) (*Describer, error) {
	var unused struct{ engine.Observer } // only a running engine calls its observer
	e, err := engine.New(engine.Config{Address: address, Dial: dial, Observer: unused})
	return &Describer{engine: e, questions: make(chan chan<- *engineInfo)}, err
}

// Run reads the engine's /info for Describe and Examine until ctx is done. It sends one request at a time, lets it
// finish after its caller has left, and backs off while the answers are slow.
func (d *Describer) Run(ctx context.Context) {
	pause := backoff.Backoff{Min: time.Second, Max: time.Minute}
	for {
		select {
		case <-ctx.Done():
			return
		case answer := <-d.questions:
			asked := time.Now()
			answer <- d.read(ctx)
			if time.Since(asked) < patience {
				pause.Reset()
			} else if pause.Wait(ctx) != nil {
				return
			}
		}
	}
}

// read stores the engine's info and plugins. It returns the info, or nil if the engine did not answer.
func (d *Describer) read(ctx context.Context) *engineInfo {
	var info engineInfo
	if d.get(ctx, "/info", &info) != nil {
		return nil
	}
	info.Name = cmp.Or(d.Hostname, info.Name)
	var plugins []managedPlugin
	listed := d.get(ctx, "/plugins", &plugins) == nil
	d.mu.Lock()
	defer d.mu.Unlock()
	d.info = &info
	if listed {
		d.plugins = plugins
	}
	return &info
}

// refresh returns the result of a new read by Run, or nil if ctx ends first.
func (d *Describer) refresh(ctx context.Context) *engineInfo {
	answer := make(chan *engineInfo, 1)
	select {
	case d.questions <- answer:
	case <-ctx.Done():
	}
	select {
	case info := <-answer:
		return info
	case <-ctx.Done():
		return nil
	}
}

// Describe returns the description of this machine. It never fails: a node with a stopped engine
// is still a node.
func (d *Describer) Describe(ctx context.Context) (*swarmv1.NodeDescription, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	d.refresh(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.info == nil {
		return d.fallbackDescription(), nil
	}
	return d.info.description(d.plugins), nil
}

// managedPlugin is a plugin of `docker plugin install`. The engine's /info omits those for volumes and logs.
type managedPlugin struct {
	Name    string // with its tag; the alias, if it has one
	Enabled bool
	Config  struct{ Interface struct{ Types []string } }
}

// driversOf returns the names of the enabled plugins that implement an interface, such as docker.logdriver.
func driversOf(plugins []managedPlugin, wanted string) (names []string) {
	implements := func(versioned string) bool {
		name, _, _ := strings.Cut(versioned, "/")
		return strings.EqualFold(name, wanted)
	}
	for _, p := range plugins {
		if p.Enabled && slices.ContainsFunc(p.Config.Interface.Types, implements) {
			names = append(names, p.Name)
		}
	}
	return names
}

// engineInfo contains the fields of the engine's /info that managers and the doctor need.
type engineInfo struct {
	Name, OSType, Architecture string
	ServerVersion              string
	NCPU, MemTotal             int64
	Labels                     []string
	Plugins                    struct{ Volume, Network, Authorization, Log []string }
	GenericResources           []struct {
		NamedResourceSpec    *struct{ Kind, Value string }
		DiscreteResourceSpec *struct {
			Kind  string
			Value int64
		}
	}
	DiscoveredDevices []struct{ Source, ID string }
	Swarm             struct {
		LocalNodeState string
		RemoteManagers []struct{ NodeID string }
	}
}

// CheckVersion returns an error if the engine answers and is too old, or is Podman. An engine that
// does not answer is accepted, because it may start later.
func (d *Describer) CheckVersion(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := d.checkVersion(ctx)
	return err
}

// AwaitVersion is like CheckVersion, but blocks until the engine answers. It returns nil when ctx is done.
func (d *Describer) AwaitVersion(ctx context.Context) error {
	pause := backoff.Backoff{Min: time.Second, Max: time.Minute}
	for {
		answered, err := d.checkVersion(ctx)
		if answered || pause.Wait(ctx) != nil {
			return err
		}
	}
}

func (d *Describer) checkVersion(ctx context.Context) (answered bool, _ error) {
	var found struct {
		Version    string
		API        string `json:"ApiVersion"`
		Components engine.Components
	}
	if err := d.get(ctx, "/version", &found); err != nil {
		return false, nil
	}
	if found.Components.IsPodman() {
		return true, fmt.Errorf("this machine's engine is Podman %s, which skep daemon does not support: "+
			"install Docker Engine, or use skep manage", found.Version)
	}
	api, err := apiversion.Parse(found.API)
	if err == nil {
		err = apiversion.CheckEngine(found.Version, api)
	}
	if err != nil {
		return true, fmt.Errorf("this machine's engine: %w", err)
	}
	return true, nil
}

// get decodes the engine's response to a GET request into answer.
func (d *Describer) get(ctx context.Context, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return d.engine.Call(ctx, engine.Request{Method: http.MethodGet, Path: path, Unversioned: true}, nil, answer)
}

func (i *engineInfo) description(plugins []managedPlugin) *swarmv1.NodeDescription {
	d := &swarmv1.NodeDescription{
		Hostname:  i.Name,
		Platform:  &swarmv1.Platform{Architecture: i.Architecture, Os: i.OSType},
		Resources: &swarmv1.Resources{NanoCpus: i.NCPU * 1e9, MemoryBytes: i.MemTotal},
		Engine:    &swarmv1.EngineDescription{EngineVersion: i.ServerVersion, Labels: map[string]string{}},
	}
	for _, label := range i.Labels {
		name, value, _ := strings.Cut(label, "=")
		d.Engine.Labels[name] = value
	}
	d.Engine.Labels[skeplabel.Version] = version.Version
	// The engine's overlay driver only works in the engine's own swarm mode. Managers would send this
	// node tasks on networks of stock engines, and each of them would fail.
	// The engine lists skep's driver only from its first use, so the node itself says whether it has that driver.
	networks := slices.DeleteFunc(slices.Clone(i.Plugins.Network), func(name string) bool {
		return name == "overlay" || name == extension.CarrierSkep
	})
	for kind, names := range map[string][]string{
		"Volume":  slices.Concat(i.Plugins.Volume, driversOf(plugins, "docker.volumedriver")),
		"Log":     slices.Concat(i.Plugins.Log, driversOf(plugins, "docker.logdriver")),
		"Network": networks, "Authorization": i.Plugins.Authorization,
	} {
		for _, name := range names {
			d.Engine.Plugins = append(d.Engine.Plugins, &swarmv1.PluginDescription{Type: kind, Name: name})
		}
	}
	// Sorted, so that an unchanged node is not reported as changed.
	slices.SortFunc(d.Engine.Plugins, func(a, b *swarmv1.PluginDescription) int {
		return cmp.Or(cmp.Compare(a.GetType(), b.GetType()), cmp.Compare(a.GetName(), b.GetName()))
	})
	for _, g := range i.GenericResources {
		switch {
		case g.NamedResourceSpec != nil:
			d.Resources.Generic = append(d.Resources.Generic, &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
				NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: g.NamedResourceSpec.Kind, Value: g.NamedResourceSpec.Value}}})
		case g.DiscreteResourceSpec != nil:
			d.Resources.Generic = append(d.Resources.Generic, &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
				DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: g.DiscreteResourceSpec.Kind, Value: g.DiscreteResourceSpec.Value}}})
		}
	}
	if !slices.ContainsFunc(d.Resources.Generic, isGPU) {
		d.Resources.Generic = append(d.Resources.Generic, i.gpus()...)
	}
	return d
}

func isGPU(r *swarmv1.GenericResource) bool {
	return runoptions.IsGPU(r.GetNamedResourceSpec().GetKind()) || runoptions.IsGPU(r.GetDiscreteResourceSpec().GetKind())
}

// gpus returns the GPUs that the engine knows by CDI files. They are all of one vendor, because a task
// cannot choose one, and a program for a graphics card must not get the processor's built-in GPU.
func (i *engineInfo) gpus() (found []*swarmv1.GenericResource) {
	byClass := map[string][]string{}
	for _, d := range i.DiscoveredDevices {
		class, name, _ := strings.Cut(d.ID, "=")
		if d.Source == "cdi" && strings.HasSuffix(class, "/gpu") && name != "" {
			byClass[class] = append(byClass[class], name)
		}
	}
	classes := append([]string{"nvidia.com/gpu", "amd.com/gpu"}, slices.Sorted(maps.Keys(byClass))...)
	first := slices.IndexFunc(classes, func(class string) bool { return byClass[class] != nil })
	if first < 0 {
		return nil
	}
	class := classes[first]
	for _, name := range distinctGPUs(byClass[class]) {
		found = append(found, &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
			NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: runoptions.GPUKind, Value: class + "=" + name}}})
	}
	return found
}

// distinctGPUs returns one CDI name for each GPU, sorted. NVIDIA's files name each GPU by its number and by its
// UUID, and all of them together as "all". On WSL 2, that is the only name.
func distinctGPUs(names []string) []string {
	var numbers, others []string
	for _, name := range slices.Sorted(slices.Values(names)) {
		if name[0] >= '0' && name[0] <= '9' {
			numbers = append(numbers, name)
		} else if name != "all" {
			others = append(others, name)
		}
	}
	switch {
	case numbers != nil:
		return numbers
	case others != nil:
		return others
	}
	return []string{"all"}
}

// fallbackDescription returns the description of a machine whose engine has never answered.
func (d *Describer) fallbackDescription() *swarmv1.NodeDescription {
	name, err := os.Hostname()
	if err != nil {
		name = "unknown"
	}
	architecture := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	return &swarmv1.NodeDescription{
		Hostname:  cmp.Or(d.Hostname, name),
		Platform:  &swarmv1.Platform{Architecture: cmp.Or(architecture, runtime.GOARCH), Os: runtime.GOOS},
		Resources: &swarmv1.Resources{},
		Engine:    &swarmv1.EngineDescription{Labels: map[string]string{skeplabel.Version: version.Version}},
	}
}
