package convert

import (
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/container"
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/types/known/wrapperspb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// containerSpecOf converts a container spec to the API's form, without registry
// credentials.
func containerSpecOf(c *swarmv1.ContainerSpec) *api.ContainerSpec {
	out := &api.ContainerSpec{
		Image: c.GetImage(), Labels: c.GetLabels(), Command: c.GetCommand(), Args: c.GetArgs(), Hostname: c.GetHostname(),
		Env: c.GetEnv(), Dir: c.GetDir(), User: c.GetUser(), Groups: c.GetGroups(),
		Privileges: privilegesOf(c.GetPrivileges()), StopSignal: c.GetStopSignal(), TTY: c.GetTty(), OpenStdin: c.GetOpenStdin(),
		ReadOnly: c.GetReadOnly(), Mounts: convertAll(c.GetMounts(), mountOf), StopGracePeriod: optionalDurationOf(c.GetStopGracePeriod()),
		Healthcheck: healthcheckOf(c.GetHealthcheck()), Hosts: c.GetHosts(), DNSConfig: dnsConfigOf(c.GetDnsConfig()),
		Secrets: secretReferencesOf(c.GetSecrets()), Configs: convertAll(c.GetConfigs(), configReferenceOf),
		Isolation: container.Isolation(strings.TrimPrefix(EnumName(c.GetIsolation()), "isolation_")),
		Sysctls:   c.GetSysctls(), CapabilityAdd: c.GetCapabilityAdd(), CapabilityDrop: c.GetCapabilityDrop(), OomScoreAdj: c.GetOomScoreAdj(),
	}
	if c.GetInit() != nil {
		out.Init = &c.GetInit().Value
	}
	for _, u := range c.GetUlimits() {
		out.Ulimits = append(out.Ulimits, &container.Ulimit{Name: u.GetName(), Soft: u.GetSoft(), Hard: u.GetHard()})
	}
	return out
}

func storedContainerSpec(r *specError, c api.ContainerSpec) *swarmv1.ContainerSpec {
	out := &swarmv1.ContainerSpec{
		Image: c.Image, Labels: c.Labels, Command: c.Command, Args: c.Args, Hostname: c.Hostname,
		Env: c.Env, Dir: c.Dir, User: c.User, Groups: c.Groups,
		Privileges: storedPrivileges(r, c.Privileges), StopSignal: c.StopSignal, Tty: c.TTY, OpenStdin: c.OpenStdin,
		ReadOnly: c.ReadOnly, StopGracePeriod: storedOptionalDuration(c.StopGracePeriod),
		Healthcheck: storedHealthcheck(c.Healthcheck), Hosts: c.Hosts, DnsConfig: storedDNSConfig(c.DNSConfig),
		Secrets: storedSecretReferences(c.Secrets), Configs: storedConfigReferences(r, c.Configs),
		Isolation: storedIsolation(r, c.Isolation),
		Sysctls:   c.Sysctls, CapabilityAdd: c.CapabilityAdd, CapabilityDrop: c.CapabilityDrop, OomScoreAdj: c.OomScoreAdj,
	}
	for _, m := range c.Mounts {
		out.Mounts = append(out.Mounts, storedMount(r, m))
	}
	if c.Init != nil {
		out.Init = wrapperspb.Bool(*c.Init)
	}
	for _, u := range c.Ulimits {
		if u != nil {
			out.Ulimits = append(out.Ulimits, &swarmv1.ContainerSpec_Ulimit{Name: u.Name, Soft: u.Soft, Hard: u.Hard})
		}
	}
	return out
}

func storedIsolation(r *specError, i container.Isolation) swarmv1.ContainerSpec_Isolation {
	if i == "" {
		return swarmv1.ContainerSpec_ISOLATION_DEFAULT
	}
	value, ok := ParseEnum[swarmv1.ContainerSpec_Isolation](swarmv1.ContainerSpec_Isolation_value, "isolation_"+string(i))
	if !ok {
		r.set("invalid Isolation: %q", i)
	}
	return value
}

func healthcheckOf(h *swarmv1.HealthConfig) *container.HealthConfig {
	if h == nil {
		return nil
	}
	return &container.HealthConfig{
		Test: h.GetTest(), Interval: h.GetInterval().AsDuration(), Timeout: h.GetTimeout().AsDuration(),
		StartPeriod: h.GetStartPeriod().AsDuration(), StartInterval: h.GetStartInterval().AsDuration(), Retries: int(h.GetRetries()),
	}
}

func storedHealthcheck(h *container.HealthConfig) *swarmv1.HealthConfig {
	if h == nil {
		return nil
	}
	return &swarmv1.HealthConfig{
		Test: h.Test, Interval: storedDuration(h.Interval), Timeout: storedDuration(h.Timeout),
		StartPeriod: storedDuration(h.StartPeriod), StartInterval: storedDuration(h.StartInterval), Retries: int32(h.Retries),
	}
}

func dnsConfigOf(d *swarmv1.ContainerSpec_DNSConfig) *api.DNSConfig {
	if d == nil {
		return nil
	}
	out := &api.DNSConfig{Search: d.GetSearch(), Options: d.GetOptions()}
	for _, text := range d.GetNameservers() {
		if server, err := netip.ParseAddr(text); err == nil { // containers cannot use an invalid address
			out.Nameservers = append(out.Nameservers, server)
		}
	}
	return out
}

func storedDNSConfig(d *api.DNSConfig) *swarmv1.ContainerSpec_DNSConfig {
	if d == nil {
		return nil
	}
	return &swarmv1.ContainerSpec_DNSConfig{Nameservers: convertAll(d.Nameservers, netip.Addr.String), Search: d.Search, Options: d.Options}
}
