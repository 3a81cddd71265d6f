package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestResource_needsAnExtensionForItsKind(t *testing.T) {
	s := newSwarm(t)
	create := &swarmv1.CreateResourceRequest{Annotations: called("r"), Kind: "lease", Payload: &anypb.Any{Value: []byte("1")}}
	_, err := s.CreateResource(t.Context(), create)
	wantError(t, err, codes.InvalidArgument, "kind lease is not registered: create an extension of this name first")

	extension := must[*swarmv1.CreateExtensionResponse](t)(s.CreateExtension(t.Context(), &swarmv1.CreateExtensionRequest{Annotations: called("lease")})).GetExtension()
	_, err = s.CreateExtension(t.Context(), &swarmv1.CreateExtensionRequest{Annotations: called("lease")})
	wantError(t, err, codes.AlreadyExists, "extension lease already exists")

	resource := must[*swarmv1.CreateResourceResponse](t)(s.CreateResource(t.Context(), create)).GetResource()
	_, err = s.CreateResource(t.Context(), create)
	wantError(t, err, codes.AlreadyExists, "resource r already exists")

	_, err = s.RemoveExtension(t.Context(), &swarmv1.RemoveExtensionRequest{ExtensionId: extension.GetId()})
	wantError(t, err, codes.FailedPrecondition, "extension lease is in use by resource r")
	must[*swarmv1.RemoveResourceResponse](t)(s.RemoveResource(t.Context(), &swarmv1.RemoveResourceRequest{ResourceId: resource.GetId()}))
	must[*swarmv1.RemoveExtensionResponse](t)(s.RemoveExtension(t.Context(), &swarmv1.RemoveExtensionRequest{ExtensionId: extension.GetId()}))
	_, err = s.GetExtension(t.Context(), &swarmv1.GetExtensionRequest{ExtensionId: extension.GetId()})
	wantError(t, err, codes.NotFound, "extension "+extension.GetId()+" not found")
}

func TestUpdateResource_keepsOmittedFields(t *testing.T) {
	s := newSwarm(t, &swarmv1.Resource{Id: "r", Kind: "lease", Annotations: labelled("r", map[string]string{"a": "b"})})
	version := s.store.View().Resources.Get("r").GetMeta().GetVersion()
	req := &swarmv1.UpdateResourceRequest{ResourceId: "r", ResourceVersion: version, Payload: &anypb.Any{Value: []byte("2")}}
	got := must[*swarmv1.UpdateResourceResponse](t)(s.UpdateResource(t.Context(), req)).GetResource()
	if string(got.GetPayload().GetValue()) != "2" || got.GetAnnotations().GetLabels()["a"] != "b" {
		t.Errorf("got %v", got)
	}
	_, err := s.UpdateResource(t.Context(), req)
	wantError(t, err, codes.Aborted, "update out of sequence")
}
