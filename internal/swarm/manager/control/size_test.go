package control_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func ofSize(kib int) map[string]string { return map[string]string{"a": strings.Repeat("x", kib<<10)} }

func errorOf[T any](_ T, err error) error { return err }

func volumeWith(a *swarmv1.Annotations, options map[string]string) *swarmv1.VolumeSpec {
	mount := &swarmv1.VolumeAccessMode_Mount{Mount: &swarmv1.VolumeAccessMode_MountVolume{}}
	return &swarmv1.VolumeSpec{
		Annotations: a,
		Driver:      &swarmv1.Driver{Name: "csi", Options: options},
		AccessMode:  &swarmv1.VolumeAccessMode{AccessType: mount},
	}
}

func wantTooLarge(t *testing.T, err error) {
	t.Helper()
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "can have at most") {
		t.Errorf("got error %v, want one about the size", err)
	}
}

func TestCreate_limitsLabelsAndOptions(t *testing.T) {
	s := newSwarm(t, &swarmv1.Extension{Id: "kind", Annotations: called("kind")})
	ctx := t.Context()
	network := func(spec *swarmv1.NetworkSpec) error {
		return errorOf(s.CreateNetwork(ctx, &swarmv1.CreateNetworkRequest{Spec: spec}))
	}
	for name, tc := range map[string]struct {
		limit  int // KiB
		create func(name string, m map[string]string) error
	}{
		"network": {64, func(name string, m map[string]string) error {
			return network(&swarmv1.NetworkSpec{Annotations: labelled(name, m)})
		}},
		"network-options": {64, func(name string, m map[string]string) error {
			driver := &swarmv1.Driver{Name: "overlay", Options: m}
			return network(&swarmv1.NetworkSpec{Annotations: called(name), DriverConfig: driver})
		}},
		"ipam-options": {64, func(name string, m map[string]string) error {
			ipam := &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{Name: "default", Options: m}}
			return network(&swarmv1.NetworkSpec{Annotations: called(name), Ipam: ipam})
		}},
		"secret": {256, func(name string, m map[string]string) error {
			spec := &swarmv1.SecretSpec{Annotations: labelled(name, m), Data: make([]byte, validate.MaxSecretSize-1)}
			return errorOf(s.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: spec}))
		}},
		"config": {256, func(name string, m map[string]string) error {
			spec := &swarmv1.ConfigSpec{Annotations: labelled(name, m), Data: make([]byte, validate.MaxConfigSize-1)}
			return errorOf(s.CreateConfig(ctx, &swarmv1.CreateConfigRequest{Spec: spec}))
		}},
		"volume-options": {256, func(name string, m map[string]string) error {
			return errorOf(s.CreateVolume(ctx, &swarmv1.CreateVolumeRequest{Spec: volumeWith(called(name), m)}))
		}},
		"extension": {256, func(name string, m map[string]string) error {
			return errorOf(s.CreateExtension(ctx, &swarmv1.CreateExtensionRequest{Annotations: labelled(name, m)}))
		}},
		"resource": {256, func(name string, m map[string]string) error {
			return errorOf(s.CreateResource(ctx, &swarmv1.CreateResourceRequest{
				Annotations: labelled(name, m), Kind: "kind", Payload: &anypb.Any{Value: make([]byte, 1<<20)},
			}))
		}},
		"service": {512, func(name string, m map[string]string) error {
			spec := webSpec(name)
			spec.Annotations.Labels = m
			return errorOf(s.tryService(t, spec))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			wantTooLarge(t, tc.create(name, ofSize(tc.limit)))
			if err := tc.create(name, ofSize(tc.limit-1)); err != nil {
				t.Errorf("below the limit: %v", err)
			}
		})
	}
}

func TestUpdate_limitsLabelsUnlessTheyWereTooLargeBefore(t *testing.T) {
	const id = "o"
	type labels = *swarmv1.Annotations
	for name, tc := range map[string]struct {
		object func(a labels) store.Object
		update func(s *swarm, v *swarmv1.Version, a labels) error
	}{
		"secret": {
			func(a labels) store.Object { return &swarmv1.Secret{Id: id, Spec: &swarmv1.SecretSpec{Annotations: a}} },
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateSecret(t.Context(), &swarmv1.UpdateSecretRequest{
					SecretId: id, SecretVersion: v, Spec: &swarmv1.SecretSpec{Annotations: a},
				}))
			},
		},
		"config": {
			func(a labels) store.Object { return &swarmv1.Config{Id: id, Spec: &swarmv1.ConfigSpec{Annotations: a}} },
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateConfig(t.Context(), &swarmv1.UpdateConfigRequest{
					ConfigId: id, ConfigVersion: v, Spec: &swarmv1.ConfigSpec{Annotations: a},
				}))
			},
		},
		"volume": {
			func(a labels) store.Object { return &swarmv1.Volume{Id: id, Spec: volumeWith(a, nil)} },
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateVolume(t.Context(), &swarmv1.UpdateVolumeRequest{
					VolumeId: id, VolumeVersion: v, Spec: volumeWith(a, nil),
				}))
			},
		},
		"node": {
			func(a labels) store.Object { return &swarmv1.Node{Id: id, Spec: &swarmv1.NodeSpec{Annotations: a}} },
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateNode(t.Context(), &swarmv1.UpdateNodeRequest{
					NodeId: id, NodeVersion: v, Spec: &swarmv1.NodeSpec{Annotations: a},
				}))
			},
		},
		"cluster": {
			func(a labels) store.Object {
				return &swarmv1.Cluster{Id: id, Spec: &swarmv1.ClusterSpec{Annotations: a}}
			},
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateCluster(t.Context(), &swarmv1.UpdateClusterRequest{
					ClusterId: id, ClusterVersion: v, Spec: &swarmv1.ClusterSpec{Annotations: a},
				}))
			},
		},
		"resource": {
			func(a labels) store.Object { return &swarmv1.Resource{Id: id, Annotations: a} },
			func(s *swarm, v *swarmv1.Version, a labels) error {
				return errorOf(s.UpdateResource(t.Context(), &swarmv1.UpdateResourceRequest{
					ResourceId: id, ResourceVersion: v, Annotations: a,
				}))
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			update := func(from, to int) error {
				stored := tc.object(labelled("default", ofSize(from)))
				s := newSwarm(t, stored)
				return tc.update(s, stored.GetMeta().GetVersion(), labelled("default", ofSize(to)))
			}
			wantTooLarge(t, update(1, 256))
			for _, sizes := range [][2]int{{1, 255}, {300, 301}, {300, 1}} {
				if err := update(sizes[0], sizes[1]); err != nil {
					t.Errorf("from %d KiB to %d: %v", sizes[0], sizes[1], err)
				}
			}
		})
	}
}

func TestRemoveNetwork_withLabelsAboveTheLimit(t *testing.T) {
	s := newSwarm(t, &swarmv1.Network{Id: "n", Spec: &swarmv1.NetworkSpec{Annotations: labelled("n", ofSize(300))}})
	if _, err := s.RemoveNetwork(t.Context(), &swarmv1.RemoveNetworkRequest{NetworkId: "n"}); err != nil {
		t.Error(err)
	}
}
