package history

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Kind is the kind of the resources with a Record. Each has the label of its stack.
const Kind = "skep.deploy"

// Record is the stored form of a deploy. Only one that is OK has the fields after Deploy.
type Record struct {
	Deploy
	Services []StoredService `json:",omitempty"`
	// Networks has the names of the services' networks, and Versions those of their secrets and configs, by ID.
	Networks map[string]string `json:",omitempty"`
	Versions map[string]uint64 `json:",omitempty"`

	Resource *swarmv1.Resource `json:"-"` // set by Decode
}

// StoredService is a service at the end of a deploy.
type StoredService struct {
	Spec  Spec     // with its resolved image, and without its login to the registry
	After []string `json:",omitempty"`
}

// Spec is a spec whose JSON is its protobuf encoding, in base64.
type Spec struct{ *swarmv1.ServiceSpec }

// MarshalJSON implements json.Marshaler.
func (s Spec) MarshalJSON() ([]byte, error) {
	encoded, err := s.MarshalVT()
	if err != nil {
		return nil, err
	}
	return json.Marshal(encoded)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Spec) UnmarshalJSON(text []byte) error {
	var encoded []byte
	if err := json.Unmarshal(text, &encoded); err != nil {
		return err
	}
	s.ServiceSpec = new(swarmv1.ServiceSpec)
	return s.UnmarshalVT(encoded)
}

// Annotations returns the name and the labels of the resource of a deploy.
func Annotations(stack string, number int) *swarmv1.Annotations {
	name := fmt.Sprintf("%s/%s/%d", Kind, stack, number)
	return &swarmv1.Annotations{Name: name, Labels: map[string]string{swarmv1.LabelStack: stack}}
}

// Payload returns the payload of the record's resource.
func (r *Record) Payload() (*anypb.Any, error) {
	value, err := json.Marshal(r)
	return &anypb.Any{TypeUrl: "skep/json", Value: value}, err
}

// Decode returns the record in a resource.
func Decode(resource *swarmv1.Resource) (*Record, error) {
	r := &Record{Resource: resource}
	if err := json.Unmarshal(resource.GetPayload().GetValue(), r); err != nil {
		return nil, fmt.Errorf("decode %s: %w", resource.GetAnnotations().GetName(), err)
	}
	return r, nil
}

// Containers returns the container specs in the records of resources.
func Containers(resources iter.Seq[*swarmv1.Resource]) (all []*swarmv1.ContainerSpec) {
	for _, record := range readable(resources) {
		for _, s := range record.Services {
			all = append(all, s.Spec.GetTask().GetContainer())
		}
	}
	return all
}

// Networks returns the names of the networks in the records of resources, by ID.
func Networks(resources iter.Seq[*swarmv1.Resource]) map[string]string {
	all := map[string]string{}
	for _, record := range readable(resources) {
		maps.Copy(all, record.Networks)
	}
	return all
}

// OfStack returns the records of a stack among resources.
func OfStack(resources iter.Seq[*swarmv1.Resource], stack string) Records {
	var own []*swarmv1.Resource
	for resource := range resources {
		if resource.GetAnnotations().GetLabels()[swarmv1.LabelStack] == stack {
			own = append(own, resource)
		}
	}
	all := readable(slices.Values(own))
	slices.SortFunc(all, func(a, b *Record) int { return cmp.Compare(b.Number, a.Number) })
	return all
}

// readable skips the records that no rollback could read.
func readable(resources iter.Seq[*swarmv1.Resource]) (all []*Record) {
	for resource := range resources {
		if record, err := Decode(resource); err == nil {
			all = append(all, record)
		}
	}
	return all
}
