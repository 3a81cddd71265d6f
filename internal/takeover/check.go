package takeover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	api "github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Check returns an error if the takeover must not begin, and otherwise says what it will do.
func (t *Takeover) Check(ctx context.Context) (plan string, err error) {
	v, err := t.lookOnceReachable(ctx)
	if err != nil {
		return "", err
	}
	if v.through == nil {
		return t.checkOutside(v)
	}
	own := v.node(v.skep)
	problems := []error{
		unreachable(v.filter(isManager)),
		checkEngines(v.engineManagers()),
		checkToken(v.cluster.JoinTokens.Manager),
		checkVolumes(ctx, v),
		t.checkSecrets(ctx, v),
		t.checkRestrictions(ctx, v),
		t.checkInternalPorts(ctx, v),
		t.checkRoles(ctx, v),
	}
	switch {
	case v.skep != "" && own == nil:
		problems = append(problems, errors.New("this machine's skep is in another swarm: let it leave that one first (docker swarm leave)"))
	case t.Back && len(v.formerManagers())+len(v.engineManagers()) == 0:
		problems = append(problems, fmt.Errorf("no engine has managed this swarm before: choose engines with docker node update --label-add %s=%s NODE", skeplabel.Takeover, skeplabel.TakeoverManager))
	case t.Back:
		problems = append(problems, checkNetworks(ctx, v))
	case !isManager(own) && len(v.engineManagers()) > 0:
		problems = append(problems, t.checkPort())
	}
	steps, err := preview(ctx, v.swarm, t.Options)
	if !t.Back && len(steps) == 0 && v.engineLacksAddress() {
		steps = append(steps, "open port "+t.OtherPort+" until this machine's engine has learned the manager's address")
	}
	plan, problems = describe(v, steps), append(problems, err)
	if !t.Back && len(steps) > 0 {
		changes, err := volumeChanges(ctx, v)
		plan, problems = plan+changes, append(problems, err)
	}
	return plan, errors.Join(problems...)
}

// joinTime is how long a manager may be unreachable because it has only just joined.
const joinTime = 10 * time.Second

// lookOnceReachable reads the swarm when all managers are reachable, or after joinTime. The takeover
// on another machine may be adding a manager at this moment.
func (t *Takeover) lookOnceReachable(ctx context.Context) (*view, error) {
	for began := time.Now(); ; {
		v, err := t.look(ctx)
		if err != nil || unreachable(v.filter(isManager)) == nil || time.Since(began) >= joinTime {
			return v, err
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// checkOutside checks a machine without a manager.
func (t *Takeover) checkOutside(v *view) (string, error) {
	switch {
	case t.Back:
		return "This machine has no manager: there is nothing to do.", nil
	case v.skep != "":
		return "", errors.New("this machine's skep is a worker: promote it on a manager (docker node promote)")
	case len(t.Remotes) == 0:
		return "", errors.New("this machine's engine is not a manager of a swarm: run skep takeover on one that is, or use --join and --token-file")
	}
	return "This machine's skep will join the managers at " + strings.Join(t.Remotes, ", ") + ", and replace them.", checkToken(t.Token)
}

func unreachable(managers []*api.Node) error {
	for _, n := range managers {
		if !isReachable(n) {
			return fmt.Errorf("manager %s is unreachable: start it, or demote it", name(n))
		}
	}
	return nil
}

// checkEngines checks the versions of engines that are managers.
func checkEngines(managers []*api.Node) error {
	for _, n := range managers {
		var found apiversion.Version
		version := n.Description.Engine.EngineVersion
		if _, err := fmt.Sscanf(version, "%d.%d", &found.Major, &found.Minor); err != nil {
			continue // a private build
		}
		if found.Less(apiversion.OldestEngine) {
			return fmt.Errorf("manager %s has Docker Engine %s: upgrade it to %s or later", name(n), version, apiversion.OldestEngine)
		}
	}
	return nil
}

// fipsToken begins the join tokens of swarms whose nodes must all use FIPS-certified cryptography.
const fipsToken = "SWMTKN-2-"

func checkToken(token string) error {
	if strings.HasPrefix(token, fipsToken) {
		return errors.New("this swarm requires FIPS-certified cryptography, which skep does not have")
	}
	return nil
}

// checkVolumes returns an error if the swarm has volumes that only Docker's managers can provide.
func checkVolumes(ctx context.Context, v *view) error {
	all, err := v.through.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return fmt.Errorf("list the volumes: %w", err)
	}
	for _, one := range all.Items {
		if one.ClusterVolume != nil {
			return fmt.Errorf("%s is a cluster volume (CSI), which skep cannot manage: remove it first", one.Name)
		}
	}
	return nil
}

// checkSecrets returns an error if skep is to manage secrets that only Docker's managers can get from plugins.
func (t *Takeover) checkSecrets(ctx context.Context, v *view) error {
	if t.Back {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all, err := v.through.SecretList(ctx, client.SecretListOptions{})
	if err != nil {
		return fmt.Errorf("list the secrets: %w", err)
	}
	var found []string
	for _, s := range all.Items {
		if s.Spec.Driver != nil {
			found = append(found, fmt.Sprintf("%s (%s)", s.Spec.Name, s.Spec.Driver.Name))
		}
	}
	if found == nil {
		return nil
	}
	return errdefs.ErrInvalidArgument.WithMessage("skep does not support secret drivers, and these secrets have one: " +
		strings.Join(found, ", ") + "; give their services secrets without a driver, and remove them")
}

// checkRestrictions returns an error if Docker's managers have, or are to get, services with the label skep.publish
// or skep.socket=read.
func (t *Takeover) checkRestrictions(ctx context.Context, v *view) error {
	if !t.Back && len(v.engineManagers()) == 0 {
		return nil
	}
	services, err := v.services(ctx)
	if err != nil {
		return err
	}
	var found, reading []string
	for i := range services {
		spec := &services[i].Spec
		if _, ok := spec.Labels[skeplabel.Publish]; ok {
			found = append(found, spec.Name)
		}
		if c := spec.TaskTemplate.ContainerSpec; c != nil && c.Labels[skeplabel.Socket] == skeplabel.SocketRead {
			reading = append(reading, spec.Name)
		}
	}
	if reading != nil {
		return errdefs.ErrInvalidArgument.WithMessage("Docker ignores the label skep.socket=read, and gives these " +
			"services the engine's socket: " + strings.Join(reading, ", ") + "; remove the services, or the label")
	}
	if found == nil {
		return nil
	}
	return errdefs.ErrInvalidArgument.WithMessage("Docker ignores the label " + skeplabel.Publish +
		", and opens the ports of these services on all addresses: " + strings.Join(found, ", ") +
		"; remove these ports and the label")
}

// checkInternalPorts returns an error if a service has ingress ports and only internal overlay networks. Such ports
// work on engines, but not once its tasks have moved to skep.
func (t *Takeover) checkInternalPorts(ctx context.Context, v *view) error {
	if t.Back {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	networks, err := v.through.NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return fmt.Errorf("list the networks: %w", err)
	}
	services, err := v.services(ctx)
	if err != nil {
		return err
	}
	closed := map[string]bool{}
	for _, n := range networks.Items {
		closed[n.ID] = n.Internal && n.Driver == "overlay" && n.Options[extension.OptionCarrier] != extension.CarrierSkep
	}
	isOpen := func(a api.NetworkAttachmentConfig) bool { return !closed[a.Target] }
	isIngress := func(p api.PortConfig) bool { return p.PublishMode != api.PortConfigPublishModeHost }
	var found []string
	for i := range services {
		s := &services[i]
		attached := s.Spec.TaskTemplate.Networks
		if len(attached) > 0 && !slices.ContainsFunc(attached, isOpen) && slices.ContainsFunc(s.Endpoint.Ports, isIngress) {
			found = append(found, s.Spec.Name)
		}
	}
	if found == nil {
		return nil
	}
	return errdefs.ErrInvalidArgument.WithMessage("with skep, a published port needs a network that is not internal, and " +
		"these services have none: " + strings.Join(found, ", ") + "; add such a network, or remove their ports")
}

// checkNetworks returns an error if the swarm has networks that engines cannot connect.
func checkNetworks(ctx context.Context, v *view) error {
	all, err := v.through.NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return fmt.Errorf("list the networks: %w", err)
	}
	for _, n := range all.Items {
		if n.Scope == "swarm" && n.Options[extension.OptionCarrier] == extension.CarrierSkep {
			return fmt.Errorf("network %s is carried by skep, and engines cannot join it: remove it, or create it anew with --opt %s=%s", n.Name, extension.OptionCarrier, extension.CarrierEngines)
		}
	}
	return nil
}

// checkPort checks that this machine's skep can listen beside the engine.
func (t *Takeover) checkPort() error {
	l, err := net.Listen("tcp", net.JoinHostPort("", t.OtherPort))
	if err != nil {
		return fmt.Errorf("port %s is needed until the engine is no manager any more: choose another one with --other-port: %w", t.OtherPort, err)
	}
	return l.Close()
}
