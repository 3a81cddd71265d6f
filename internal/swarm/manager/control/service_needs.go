package control

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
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

// checkManagersSupport returns an error if spec adds a label that restricts a service, and a manager would ignore it.
func checkManagersSupport(view *store.View, old, spec *swarmv1.ServiceSpec) error {
	if validate.AddsReadSocket(old, spec) {
		if err := validate.ManagersSupportReadSocket(view.Nodes.All()); err != nil {
			return err
		}
	}
	if !validate.BindsPorts(old, spec) {
		return nil
	}
	return validate.ManagersSupportPublish(view.Nodes.All())
}

// checkPromotion returns an error if a node would, as a manager, ignore a label that restricts a service.
func checkPromotion(view *store.View, node *swarmv1.Node) error {
	promoted := slices.Values([]*swarmv1.Node{node})
	noPublish, noReadSocket := validate.ManagersSupportPublish(promoted), validate.ManagersSupportReadSocket(promoted)
	for s := range view.Services.All() {
		switch {
		case noPublish != nil && skeplabel.HasPublish(s.GetSpec().GetAnnotations()):
			return noPublish
		case noReadSocket != nil && skeplabel.WantsReadSocket(s.GetSpec().GetTask()):
			return noReadSocket
		}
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
		if s := view.Secrets.Get(r.GetSecretId()); s == nil || s.GetSpec().GetAnnotations().GetName() != r.GetSecretName() {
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
