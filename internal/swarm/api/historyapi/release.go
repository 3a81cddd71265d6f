package historyapi

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// capture copies services into a record, as the leader has them. order is history.End.Services.
func (h *stackHistory) capture(record *history.Record, order map[string][]string) error {
	services, err := h.services()
	if err != nil {
		return err
	}
	networks, versions, err := h.dependencies()
	if err != nil {
		return err
	}
	record.Networks, record.Versions = map[string]string{}, map[string]uint64{}
	isUnknown := func(name string) bool {
		_, isListed := order[name]
		return !isListed || services[name].GetSpec().GetTask().GetContainer() == nil
	}
	for _, name := range slices.Sorted(maps.Keys(order)) {
		if isUnknown(name) {
			return dockerapi.Invalid("the stack %s has no service %s", h.stack, name)
		}
		spec := proto.CloneOf(services[name].GetSpec())
		container := spec.GetTask().GetContainer()
		if container.PullOptions != nil {
			container.PullOptions.RegistryAuth = ""
		}
		for _, a := range spec.GetTask().GetNetworks() {
			record.Networks[a.GetTarget()] = networks[a.GetTarget()]
		}
		for _, r := range container.GetSecrets() {
			record.Versions[r.GetSecretId()] = versions[r.GetSecretId()]
		}
		for _, r := range container.GetConfigs() {
			record.Versions[r.GetConfigId()] = versions[r.GetConfigId()]
		}
		after := slices.DeleteFunc(order[name], isUnknown)
		record.Services = append(record.Services, history.StoredService{Spec: history.Spec{ServiceSpec: spec}, After: after})
	}
	return nil
}

// dependencies returns the names of all networks, and the versions of all secrets and configs, by ID.
func (h *stackHistory) dependencies() (names map[string]string, versions map[string]uint64, _ error) {
	names, versions = map[string]string{}, map[string]uint64{}
	networks, err := h.control.ListNetworks(h.ctx, &swarmv1.ListNetworksRequest{})
	if err != nil {
		return nil, nil, err
	}
	for _, n := range networks.GetNetworks() {
		names[n.GetId()] = n.GetSpec().GetAnnotations().GetName()
	}
	secrets, err := h.control.ListSecrets(h.ctx, &swarmv1.ListSecretsRequest{})
	if err != nil {
		return nil, nil, err
	}
	for _, s := range secrets.GetSecrets() {
		versions[s.GetId()] = s.GetMeta().GetVersion().GetIndex()
	}
	configs, err := h.control.ListConfigs(h.ctx, &swarmv1.ListConfigsRequest{})
	for _, c := range configs.GetConfigs() {
		versions[c.GetId()] = c.GetMeta().GetVersion().GetIndex()
	}
	return names, versions, err
}

// release returns what a rollback to a deploy restores.
func (h *stackHistory) release(w http.ResponseWriter, _ *http.Request) error {
	record, err := h.find(h.ref)
	if err != nil {
		return err
	}
	services, err := h.services()
	if err != nil {
		return err
	}
	present, err := h.present(services)
	if err != nil {
		return err
	}
	release := history.Release{Number: record.Number, Versions: record.Versions}
	for _, s := range record.Services {
		present.Service = services[s.Spec.GetAnnotations().GetName()]
		restored := present.Restore(s.Spec.ServiceSpec)
		release.Notes = append(release.Notes, history.Notes(s.Spec.ServiceSpec, restored)...)
		spec := convert.Service(&swarmv1.Service{Spec: restored}).Spec
		for i, a := range spec.TaskTemplate.Networks {
			spec.TaskTemplate.Networks[i].Target = record.Networks[a.Target]
		}
		image := h.imageState(s.Spec.GetTask().GetContainer(), services[spec.Name].GetSpec().GetTask().GetContainer())
		release.Services = append(release.Services, history.Service{Spec: spec, After: s.After, Image: image})
	}
	return dockerapi.WriteJSON(w, http.StatusOK, release)
}

// present returns the stack's services in the order of their names, and the homes of all data.
func (h *stackHistory) present(services map[string]*swarmv1.Service) (p history.Present, _ error) {
	for _, name := range slices.Sorted(maps.Keys(services)) {
		p.Stack = append(p.Stack, services[name])
	}
	nodes, err := h.control.ListNodes(h.ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return p, err
	}
	filters := &swarmv1.ListResourcesRequest_Filters{NamePrefixes: []string{localvolume.ResourceName("")}}
	records, err := h.control.ListResources(h.ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if err != nil {
		return p, err
	}
	homes := map[string]*swarmv1.Node{}
	for _, resource := range records.GetResources() {
		r := cmp.Or(localvolume.Decode(resource), &localvolume.Record{})
		if i := slices.IndexFunc(nodes.GetNodes(), func(n *swarmv1.Node) bool { return n.GetId() == r.Node.ID }); i >= 0 {
			homes[r.Name] = nodes.GetNodes()[i]
		}
	}
	p.Home = func(name string) *swarmv1.Node { return homes[name] }
	return p, nil
}

// imageState compares the image of a recorded container with that of the current one, which may be nil.
func (h *stackHistory) imageState(recorded, current *swarmv1.ContainerSpec) history.ImageState {
	image := extension.ResolvedImage(recorded)
	switch {
	case strings.Contains(recorded.GetImage(), "sha256:"): // it cannot mean another image
		return ""
	case image == nil:
		return history.ImageUnresolved
	case extension.SameImage(image, extension.ResolvedImage(current)):
		return ""
	case h.images != nil && h.images.IsLost(h.ctx, image):
		return history.ImageLost
	case recorded.GetImage() == current.GetImage():
		return history.ImageReplaced
	}
	return ""
}

// RestoreImage gives a spec the image that its name has meant in a deploy, if the request asks for that. It reports
// whether the spec needs no lookup.
func RestoreImage(ctx context.Context, node managercall.Node, r *http.Request, spec *swarmv1.ServiceSpec) (bool, error) {
	number := r.URL.Query().Get(history.ImageParameter)
	if number == "" {
		return false, nil
	}
	name, stack := spec.GetAnnotations().GetName(), spec.GetAnnotations().GetLabels()[swarmv1.LabelStack]
	if stack == "" {
		return false, dockerapi.Invalid("%s needs a service of a stack", history.ImageParameter)
	}
	h, err := openHistory(ctx, node, stack)
	if err != nil {
		return false, err
	}
	record, err := h.find(number)
	if err != nil {
		return false, err
	}
	wanted := spec.GetTask().GetContainer().GetImage()
	for _, s := range record.Services {
		recorded := s.Spec.GetTask().GetContainer()
		if s.Spec.GetAnnotations().GetName() != name || recorded.GetImage() != wanted {
			continue
		}
		image := extension.ResolvedImage(recorded)
		if image != nil {
			spec.Task = extension.WithImageRecord(spec.GetTask(), image)
		}
		return image != nil, nil
	}
	return false, dockerapi.Invalid("deploy %s has no service %s with the image %s", number, name, wanted)
}
