package runoptions

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/shlex"
	"github.com/moby/moby/api/types/container"
	"github.com/spf13/pflag"
)

// Options are the options of a service.
type Options struct {
	// GPUs is how many GPUs each task gets, or AllGPUs.
	GPUs int64

	changes []change
	given   map[string]string // the last value of each option
}

// AllGPUs stands for all GPUs of a node.
const AllGPUs = -1

// change changes the configuration of a container.
type change func(*container.HostConfig)

// Parse parses the value of the label. Errors name the option.
func Parse(text string) (*Options, error) {
	words, err := shlex.Split(text)
	if err != nil {
		return nil, fmt.Errorf("%w in %q", err, text)
	}
	o := &Options{given: map[string]string{}}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Usage = func() {}
	for name, option := range options {
		flags.Func(name, "", func(string) error { return nil })
		if option.kind == isSwitch {
			flags.Lookup(name).NoOptDefVal = "true"
		}
	}
	err = flags.ParseAll(words, func(f *pflag.Flag, value string) error { return o.set(f.Name, value) })
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok || errors.Is(err, pflag.ErrHelp) {
		name := "help"
		if ok {
			name = unknown.GetSpecifiedName()
		}
		return nil, unknownOption(name)
	}
	if err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("%q is not an option", flags.Arg(0))
	}
	if o.given["ipc"] == "host" && o.given["shm-size"] != "" {
		return nil, errors.New("--shm-size has no effect with --ipc host")
	}
	return o, nil
}

func (o *Options) set(name, value string) error {
	option := options[name]
	if before, repeated := o.given[name]; repeated && option.kind != isList && before != value {
		return fmt.Errorf("--%s is given twice, as %s and %s", name, before, value)
	}
	change, err := option.parse(value)
	if err != nil {
		return fmt.Errorf("--%s %s: %w", name, value, err)
	}
	o.given[name] = value
	if name == "gpus" {
		o.GPUs, err = parseGPUs(value)
		return err
	}
	o.changes = append(o.changes, change)
	return nil
}

// serviceOptions are options of docker run that docker service create has, too, some by another name.
var serviceOptions = map[string]string{
	"add-host": "--host", "cpus": "--limit-cpu", "label": "--container-label", "memory": "--limit-memory", "m": "--limit-memory",
	"publish": "--publish", "p": "--publish", "restart": "--restart-condition", "volume": "--mount", "v": "--mount", "tmpfs": "--mount",
	"health-start-interval": "--health-start-interval", "pids-limit": "--limit-pids",
}

var sameServiceOptions = []string{
	"cap-add", "cap-drop", "dns", "dns-option", "dns-search", "e", "entrypoint", "env", "env-file", "health-cmd", "health-interval", "health-retries",
	"health-start-period", "health-timeout", "hostname", "init", "isolation", "log-driver", "log-opt", "mount", "name", "network", "no-healthcheck",
	"read-only", "stop-signal", "sysctl", "t", "tty", "u", "ulimit", "user", "w", "workdir",
}

func unknownOption(name string) error {
	dashes := "--"
	if len(name) == 1 {
		dashes = "-"
	}
	own := serviceOptions[name]
	if slices.Contains(sameServiceOptions, name) {
		own = dashes + name
	}
	if own != "" {
		return fmt.Errorf("use the option %s of docker service create instead of %s%s", own, dashes, name)
	}
	return fmt.Errorf("unknown option %s%s: they are --%s", dashes, name, strings.Join(Known(), ", --"))
}

// Names returns the names of the options that are set, sorted.
func (o *Options) Names() []string {
	return slices.Sorted(maps.Keys(o.given))
}

// Known returns the names of all options, sorted.
func Known() []string {
	return slices.Sorted(maps.Keys(options))
}

// Policy says which options services may use.
type Policy struct {
	none    bool
	allowed []string // nil for all
}

// ParsePolicy parses a policy: all, none, or names of options with commas between them. An empty text
// means all.
func ParsePolicy(text string) (Policy, error) {
	switch strings.ToLower(text) {
	case "", "all", "true":
		return Policy{}, nil
	case "none", "false":
		return Policy{none: true}, nil
	}
	var p Policy
	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimLeft(strings.TrimSpace(name), "-")
		if _, known := options[name]; !known {
			return p, fmt.Errorf("%q is not an option of the label skep.run: they are %s", name, strings.Join(Known(), ", "))
		}
		p.allowed = append(p.allowed, name)
	}
	return p, nil
}

// Check returns an error if the policy forbids an option.
func (p Policy) Check(o *Options) error {
	if o == nil {
		return nil
	}
	for _, name := range o.Names() {
		if p.none || p.allowed != nil && !slices.Contains(p.allowed, name) {
			return fmt.Errorf("the managers of this swarm forbid --%s (--allow-run-options)", name)
		}
	}
	return nil
}
