// Package resource reads and writes skep's records through the leader. A record is JSON in one of SwarmKit's
// resources, which Docker's managers keep without reading them. Errors are those of gRPC.
package resource

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Register allows resources of a kind. The kind may exist already.
func Register(ctx context.Context, control swarmv1.ControlClient, kind string) error {
	_, err := control.CreateExtension(ctx, &swarmv1.CreateExtensionRequest{Annotations: &swarmv1.Annotations{Name: kind}})
	if status.Code(err) == codes.AlreadyExists {
		return nil
	}
	return err
}

// Find returns the resource with a name, or nil.
func Find(ctx context.Context, control swarmv1.ControlClient, name string) (*swarmv1.Resource, error) {
	filters := &swarmv1.ListResourcesRequest_Filters{Names: []string{name}}
	list, err := control.ListResources(ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if len(list.GetResources()) == 0 {
		return nil, err
	}
	return list.GetResources()[0], nil
}

// Replace stores value in place of old, which is a result of Find. It fails if the resource has changed since then.
// The value nil removes the resource.
func Replace(
	ctx context.Context, control swarmv1.ControlClient, kind, name string, old *swarmv1.Resource, value []byte,
) (err error) {
	payload := &anypb.Any{TypeUrl: "skep/json", Value: value}
	switch {
	case bytes.Equal(value, old.GetPayload().GetValue()):
	case value == nil:
		_, err = control.RemoveResource(ctx, &swarmv1.RemoveResourceRequest{ResourceId: old.GetId()})
	case old == nil:
		// The kind is registered only after a refusal, which saves a request for all but its first resource.
		create := &swarmv1.CreateResourceRequest{Annotations: &swarmv1.Annotations{Name: name}, Kind: kind, Payload: payload}
		if _, err = control.CreateResource(ctx, create); status.Code(err) != codes.InvalidArgument {
			return err
		}
		if err = Register(ctx, control, kind); err == nil {
			_, err = control.CreateResource(ctx, create)
		}
	default:
		_, err = control.UpdateResource(ctx, &swarmv1.UpdateResourceRequest{
			ResourceId: old.GetId(), ResourceVersion: old.GetMeta().GetVersion(), Payload: payload,
		})
	}
	return err
}

// PrivatePrefix begins the names of private records, which contain credentials that only managers need. Such a record is
// a JSON object in a secret, because no release returns that from any API: a manager reads it from its own store.
//
// The Control and Watch services treat them as absent, so that no cleanup removes one. Only ReplacePrivate writes them.
const PrivatePrefix = "skep.private."

// IsPrivate reports whether a secret is a private record. It ignores case, as the store's index of names does.
func IsPrivate(spec *swarmv1.SecretSpec) bool {
	return strings.HasPrefix(strings.ToLower(spec.GetAnnotations().GetName()), PrivatePrefix)
}

// DecodePrivate returns the values of a private record by their names. For nil, the map is empty.
func DecodePrivate[T any](stored *swarmv1.Secret) map[string]T {
	record := map[string]T{}
	_ = json.Unmarshal(stored.GetSpec().GetData(), &record) // only ReplacePrivate writes it
	return record
}

// ReplacePrivate stores a private record in place of old, which may be nil. It fails if that has changed meanwhile.
func ReplacePrivate(ctx context.Context, control swarmv1.ControlClient, name string, old *swarmv1.Secret, record any) error {
	data, err := json.Marshal(record)
	if err != nil {
		return err
	}
	spec := &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: name}, Data: data}
	if old == nil {
		_, err = control.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: spec, PrivateRecord: true})
		return err
	}
	_, err = control.UpdateSecret(ctx, &swarmv1.UpdateSecretRequest{
		SecretId: old.GetId(), SecretVersion: old.GetMeta().GetVersion(), Spec: spec, PrivateRecord: true,
	})
	return err
}
