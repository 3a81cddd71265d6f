package control

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// resolveNetworks replaces the names of networks in a new spec by their IDs, so that it does not
// refer to a later network of the same name.
func resolveNetworks(view *store.View, spec *swarmv1.ServiceSpec) error {
	for _, attachment := range spec.GetTask().GetNetworks() {
		target := attachment.GetTarget()
		if target == "" {
			return invalid("a network must be provided for each attachment")
		}
		network := view.Networks.Find(target)
		if network == nil {
			return status.Errorf(codes.NotFound, "network %s not found", target)
		}
		attachment.Target = network.GetId()
	}
	return nil
}

// checkDependencies returns an error if a service refers to missing objects, or to ports that
// others use.
func checkDependencies(view *store.View, service *swarmv1.Service) error {
	container := service.GetSpec().GetTask().GetContainer()
	return cmp.Or(
		networksExist(view, service.GetSpec().GetTask().GetNetworks()),
		secretsExist(view, container.GetSecrets()),
		configsExist(view, container.GetConfigs()),
		portsAreFree(view, service),
	)
}

// checkStartOrder returns an error if a service would wait for itself, unless it did so before the update and
// keeps its label. old is nil for a new service.
func checkStartOrder(view *store.View, old, service *swarmv1.Service) error {
	err := startorder.Check(view, service)
	if err == nil {
		return nil
	}
	was, is := old.GetSpec().GetAnnotations(), service.GetSpec().GetAnnotations()
	if slices.Equal(skeplabel.AfterOf(was), skeplabel.AfterOf(is)) && startorder.Check(view, old) != nil {
		return nil
	}
	return invalid("%s", err)
}

// checkSupport returns an error if the nodes could not do what the labels of a service ask for. old may be nil.
func checkSupport(view *store.View, old, service *swarmv1.Service) error {
	if err := validate.Managers(view.Nodes.All(), old.GetSpec(), service.GetSpec()); err != nil {
		return err
	}
	if err := CheckFences(view, service, view.Services.Unordered()); err != nil {
		return unmet("%v", err)
	}
	if err := CheckLeaseNodes(view, service); err != nil {
		return unmet("%v", err)
	}
	return nil
}

func networksExist(view *store.View, attachments []*swarmv1.NetworkAttachmentConfig) error {
	attached := make(map[string]bool)
	carriers := map[string]string{} // the name of one network for each kind of overlay implementation
	for _, a := range attachments {
		network := view.Networks.Get(a.GetTarget())
		name := network.GetSpec().GetAnnotations().GetName()
		switch {
		case network == nil:
			return status.Errorf(codes.NotFound, "network %s not found", a.GetTarget())
		case validate.IsIngress(network.GetSpec()):
			return invalid("Service cannot be explicitly attached to the ingress network %q: publish ports instead", name)
		case validate.IsPredefined(network.GetSpec()) && len(attachments) > 1:
			return invalid("network %s cannot be used together with other networks", name)
		case attached[network.GetId()]:
			return invalid("network %s is given twice", name)
		}
		attached[network.GetId()] = true
		if carrier := extension.CarrierOf(network); carrier != "" && network.GetDriverState() != nil {
			carriers[carrier] = name
		}
	}
	if len(carriers) > 1 {
		return invalid("no node can be in both networks %s and %s: the first is carried by skep, the second by engines that are in the swarm without skep; create one of them anew with --opt %s=%s or %s",
			carriers[extension.CarrierSkep], carriers[extension.CarrierEngines], extension.OptionCarrier, extension.CarrierSkep, extension.CarrierEngines)
	}
	return nil
}

func secretsExist(view *store.View, references []*swarmv1.SecretReference) error {
	var missing []string
	for _, r := range references {
		s := publicSecrets{view}.Get(r.GetSecretId())
		if s == nil || s.GetSpec().GetAnnotations().GetName() != r.GetSecretName() {
			missing = append(missing, r.GetSecretName())
		}
	}
	return notFound("secret", missing)
}

func configsExist(view *store.View, references []*swarmv1.ConfigReference) error {
	var missing []string
	for _, r := range references {
		if c := view.Configs.Get(r.GetConfigId()); c == nil || c.GetSpec().GetAnnotations().GetName() != r.GetConfigName() {
			missing = append(missing, r.GetConfigName())
		}
	}
	return notFound("config", missing)
}

func notFound(kind string, names []string) error {
	switch len(names) {
	case 0:
		return nil
	case 1:
		return invalid("%s not found: %s", kind, names[0])
	}
	return invalid("%ss not found: %s", kind, strings.Join(names, ", "))
}

// CheckFences returns an error if s, alone or with one of the others, would give data that fails over by itself a writer
// that cannot be fenced. A service whose stored version has that fault already stays updatable.
func CheckFences(view *store.View, s *swarmv1.Service, others iter.Seq[*swarmv1.Service]) error {
	if !failsOver(s) && failover.WhyUnfenceable(view, s.GetSpec().GetTask(), s.GetSpec().GetAnnotations()) == "" {
		return nil
	}
	if stored := view.Services.Get(s.GetId()); stored != s && CheckFences(view, stored, view.Services.Unordered()) != nil {
		return nil
	}
	if err := checkFence(view, s, s); err != nil {
		return err
	}
	for other := range others {
		if other.GetId() == s.GetId() {
			continue
		}
		if err := checkFence(view, s, other); err != nil {
			return err
		}
		if err := checkFence(view, other, s); err != nil {
			return err
		}
	}
	return nil
}

func checkFence(view *store.View, owner, writer *swarmv1.Service) error {
	why := failover.WhyUnfenceable(view, writer.GetSpec().GetTask(), writer.GetSpec().GetAnnotations())
	if why == "" || !failsOver(owner) {
		return nil
	}
	for _, m := range localvolume.MountsOfSlot(owner, localvolume.FirstSlot(owner)) {
		r := records.Get(view, m.Name)
		isCopied := (m.WritesAtHome() || m.IsDataPath) && (r == nil || r.State != localvolume.Shared)
		writes := func(w localvolume.Mount) bool { return w.Writes && w.Name == m.Name }
		if isCopied && slices.ContainsFunc(localvolume.MountsOfSlot(writer, localvolume.FirstSlot(writer)), writes) {
			return fmt.Errorf("%s cannot fail over by itself, because its writer %s cannot be fenced: %s",
				m.Name, writer.GetSpec().GetAnnotations().GetName(), why)
		}
	}
	return nil
}

// CheckLeaseNodes returns an error if s newly asks for an automatic failover, and a node cannot take
// part in that: one with its data or its standby, or one of nodeIDs.
func CheckLeaseNodes(view *store.View, s *swarmv1.Service, nodeIDs ...string) error {
	if !failsOver(s) || failsOver(view.Services.Get(s.GetId())) {
		return nil
	}
	mounts := localvolume.MountsOfSlot(s, localvolume.FirstSlot(s))
	for t := range view.Tasks.ByService(s.GetId()) {
		mounts = append(mounts, localvolume.MountsOfSlot(s, t.GetSlot())...)
	}
	for _, m := range mounts {
		if r := records.Get(view, m.Name); r != nil {
			nodeIDs = append(nodeIDs, r.Node.ID)
		}
		if standby := records.StandbyOf(view, m.Name); standby != nil {
			nodeIDs = append(nodeIDs, standby.Node.ID)
		}
	}
	return datagroup.CheckLeaseSupport(view, nodeIDs...)
}

func failsOver(s *swarmv1.Service) bool { return skeplabel.FailsOver(s.GetSpec().GetAnnotations()) }
