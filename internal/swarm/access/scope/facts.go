package scope

import (
	"context"
	"regexp"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Volume is a volume that an engine has, or that a service makes engines create.
type Volume struct {
	Name, Driver    string
	Options, Labels map[string]string
	// NodeID is empty unless an engine has the volume.
	NodeID string
}

// judge returns an error if the user may not have a service with this spec. It also returns the IDs of the spec's
// networks, by their targets. The caller sets the facts Stored and IsUnchanged.
func (c *Client) judge(ctx context.Context, spec *swarmv1.ServiceSpec, facts access.Facts) (networkIDs map[string]string, err error) {
	if facts.Networks, networkIDs, err = c.networksOf(ctx, spec); err != nil {
		return nil, err
	}
	container := spec.GetTask().GetContainer()
	if facts.Secrets, err = labelsOf(ctx, secretIDs(container), c.secretLabels); err != nil {
		return nil, err
	}
	if facts.Configs, err = labelsOf(ctx, configIDs(container), c.configLabels); err != nil {
		return nil, err
	}
	_, waits := spec.GetAnnotations().GetLabels()[skeplabel.After]
	if waits || len(container.GetMounts()) > 0 { // the list of all services is too slow to ask for without need
		all, err := c.leader.ListServices(ctx, &swarmv1.ListServicesRequest{})
		if err != nil {
			return nil, err
		}
		for _, s := range all.GetServices() {
			facts.Specs = append(facts.Specs, s.GetSpec())
			if facts.IsUnchanged && nameOf(s) == skeplabel.OneOffOf(facts.Stored.GetAnnotations()) {
				facts.Stored = s.GetSpec() // the job of skep run may have the mounts of its service
			}
		}
		facts.Services = labelsByName(all.GetServices())
		facts.ForeignVolumes = c.foreignVolumes(ctx, all.GetServices())
	}
	return networkIDs, access.CheckService(c.user, spec, facts)
}

// CheckMount returns an error unless the user may have a service in a stack that mounts a volume.
func (c *Client) CheckMount(ctx context.Context, stack, volume string) error {
	container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: volume}}}
	_, err := c.judge(ctx, &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: stack + "_files", Labels: map[string]string{swarmv1.LabelStack: stack}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
	}, access.Facts{})
	return err
}

// judgeStored is like judge for a spec of s that is stored already. It ignores skep.after: that label gives a service no
// privilege, and another stack can take one of its names at any time. It also ignores the labels of
// skep run, which only the leader sets.
func (c *Client) judgeStored(ctx context.Context, s *swarmv1.Service, spec *swarmv1.ServiceSpec) error {
	spec = proto.CloneOf(spec)
	for _, name := range []string{skeplabel.After, skeplabel.OneOff, skeplabel.OneOffData} {
		delete(spec.GetAnnotations().GetLabels(), name)
	}
	_, err := c.judge(ctx, spec, access.Facts{Stored: s.GetSpec(), IsUnchanged: true})
	return err
}

func attachmentsOf(spec *swarmv1.ServiceSpec) []*swarmv1.NetworkAttachmentConfig {
	return slices.Concat(spec.GetNetworks(), spec.GetTask().GetNetworks())
}

// networksOf returns the specs and the IDs of a service's networks, by their targets. A target is a full ID or a name.
func (c *Client) networksOf(
	ctx context.Context, spec *swarmv1.ServiceSpec,
) (specs map[string]*swarmv1.NetworkSpec, ids map[string]string, err error) {
	attachments := attachmentsOf(spec)
	if len(attachments) == 0 {
		return nil, nil, nil
	}
	all, err := c.leader.ListNetworks(ctx, &swarmv1.ListNetworksRequest{})
	if err != nil {
		return nil, nil, err
	}
	known := map[string]*swarmv1.Network{}
	for _, n := range all.GetNetworks() {
		known[n.GetSpec().GetAnnotations().GetName()] = n
	}
	for _, n := range all.GetNetworks() {
		known[n.GetId()] = n
	}
	specs, ids = map[string]*swarmv1.NetworkSpec{}, map[string]string{}
	for _, a := range attachments {
		if n := known[a.GetTarget()]; n != nil {
			specs[a.GetTarget()], ids[a.GetTarget()] = n.GetSpec(), n.GetId()
		}
	}
	return specs, ids, nil
}

func secretIDs(c *swarmv1.ContainerSpec) (ids []string) {
	for _, r := range c.GetSecrets() {
		ids = append(ids, r.GetSecretId())
	}
	return ids
}

func configIDs(c *swarmv1.ContainerSpec) (ids []string) {
	for _, r := range c.GetConfigs() {
		ids = append(ids, r.GetConfigId())
	}
	return ids
}

func (c *Client) secretLabels(ctx context.Context, id string) (map[string]string, error) {
	found, err := c.leader.GetSecret(ctx, &swarmv1.GetSecretRequest{SecretId: id})
	return found.GetSecret().GetSpec().GetAnnotations().GetLabels(), err
}

func (c *Client) configLabels(ctx context.Context, id string) (map[string]string, error) {
	found, err := c.leader.GetConfig(ctx, &swarmv1.GetConfigRequest{ConfigId: id})
	return found.GetConfig().GetSpec().GetAnnotations().GetLabels(), err
}

// labelsOf returns the labels of those secrets or configs that exist, by ID. A former content has the labels of
// its original.
func labelsOf(
	ctx context.Context, ids []string, get func(context.Context, string) (map[string]string, error),
) (map[string]map[string]string, error) {
	all := map[string]map[string]string{}
	for _, id := range ids {
		labels, err := get(ctx, id)
		if original := labels[skeplabel.FormerOf]; original != "" {
			labels, err = get(ctx, original)
		}
		switch status.Code(err) {
		case codes.OK:
			all[id] = labels
		case codes.NotFound, codes.InvalidArgument: // the latter for an empty ID
		default:
			return nil, err
		}
	}
	return all, nil
}

func labelsByName(services []*swarmv1.Service) map[string]map[string]string {
	all := make(map[string]map[string]string, len(services))
	for _, s := range services {
		a := s.GetSpec().GetAnnotations()
		all[a.GetName()] = a.GetLabels()
	}
	return all
}

// foreignVolumes returns access.Facts.ForeignVolumes. An engine ignores the options of a mount if it has the volume
// already, so a mount without options can still lead to a directory of the machine.
func (c *Client) foreignVolumes(ctx context.Context, services []*swarmv1.Service) []string {
	var names []string
	volumes := c.local.EngineVolumes(ctx)
	for _, s := range services {
		labels := s.GetSpec().GetAnnotations().GetLabels()
		if stack := labels[swarmv1.LabelStack]; stack != "" && !c.user.Sees(labels) {
			names = append(names, stack+"_{{")
		}
		volumes = append(volumes, volumesOf(s.GetSpec())...)
		volumes = append(volumes, volumesOf(s.GetPreviousSpec())...)
	}
	for _, v := range volumes {
		isPlain := (v.Driver == "" || v.Driver == "local") && len(v.Options) == 0
		isForeign := v.Labels[swarmv1.LabelStack] != "" && !c.user.Sees(v.Labels)
		if v.Name != "" && (!isPlain || isForeign) {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// volumesOf returns the volumes that a spec mounts, without their labels: a service of another stack, such as a
// backup job, labels the user's volumes as its own.
func volumesOf(spec *swarmv1.ServiceSpec) (all []Volume) {
	for _, m := range spec.GetTask().GetContainer().GetMounts() {
		if m.GetType() == swarmv1.Mount_VOLUME {
			driver := m.GetVolumeOptions().GetDriverConfig()
			name := withKnownStart(m.GetSource(), spec.GetAnnotations())
			all = append(all, Volume{Name: name, Driver: driver.GetName(), Options: driver.GetOptions()})
		}
	}
	return all
}

// knownStart matches the templates at the start of a name that depend only on the service. Its groups are set for
// the name of the service, the name of a task, and the label of the stack.
var knownStart = regexp.MustCompile(`^\{\{ *(?:(\.Service\.Name)|(\.Task\.Name)|` +
	`(index +\.Service\.Labels +"` + regexp.QuoteMeta(swarmv1.LabelStack) + `")) *\}\}`)

// withKnownStart expands a template at the start of a volume's name, as far as the service determines it. Otherwise
// one volume with options and a name such as {{.Service.Name}}-{{.Task.Slot}} could be any volume of any stack.
func withKnownStart(name string, service *swarmv1.Annotations) string {
	switch found := knownStart.FindStringSubmatch(name); {
	case found == nil:
		return name
	case found[1] != "":
		return service.GetName() + name[len(found[0]):]
	case found[2] != "":
		return service.GetName() + ".{{.Task.Slot}}.{{.Task.ID}}" + name[len(found[0]):]
	default:
		return service.GetLabels()[swarmv1.LabelStack] + name[len(found[0]):]
	}
}
