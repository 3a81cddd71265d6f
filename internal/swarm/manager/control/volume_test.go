package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/volumespec"
)

func volumeSpec(secrets ...*swarmv1.VolumeSecret) *swarmv1.VolumeSpec {
	return &swarmv1.VolumeSpec{
		Annotations: called("v"), Driver: &swarmv1.Driver{Name: "d"}, Secrets: secrets,
		AccessMode: &swarmv1.VolumeAccessMode{AccessType: &swarmv1.VolumeAccessMode_Mount{Mount: &swarmv1.VolumeAccessMode_MountVolume{}}},
	}
}

func TestVolume_lifeCycle(t *testing.T) {
	s := newSwarm(t)
	_, err := s.CreateVolume(t.Context(), &swarmv1.CreateVolumeRequest{Spec: volumeSpec(&swarmv1.VolumeSecret{Key: "k", Secret: "nope"})})
	wantError(t, err, codes.InvalidArgument, "secret not found: nope")

	created := must[*swarmv1.CreateVolumeResponse](t)(s.CreateVolume(t.Context(), &swarmv1.CreateVolumeRequest{Spec: volumeSpec()})).GetVolume()
	_, err = s.CreateVolume(t.Context(), &swarmv1.CreateVolumeRequest{Spec: volumeSpec()})
	wantError(t, err, codes.AlreadyExists, "volume v already exists")

	spec := volumeSpec()
	spec.Availability = swarmv1.VolumeSpec_DRAIN
	updated := must[*swarmv1.UpdateVolumeResponse](t)(s.UpdateVolume(t.Context(), &swarmv1.UpdateVolumeRequest{
		VolumeId: created.GetId(), VolumeVersion: created.GetMeta().GetVersion(), Spec: spec,
	})).GetVolume()
	if updated.GetSpec().GetAvailability() != swarmv1.VolumeSpec_DRAIN || updated.GetSpec().GetDriver().GetName() != "d" {
		t.Errorf("got %v", updated)
	}
	must[*swarmv1.RemoveVolumeResponse](t)(s.RemoveVolume(t.Context(), &swarmv1.RemoveVolumeRequest{VolumeId: created.GetId()}))
	_, err = s.GetVolume(t.Context(), &swarmv1.GetVolumeRequest{VolumeId: created.GetId()})
	wantError(t, err, codes.NotFound, "volume "+created.GetId()+" not found")
}

func TestRemoveVolume_waitsForItsDriver(t *testing.T) {
	s := newSwarm(t,
		&swarmv1.Volume{Id: "made", Spec: &swarmv1.VolumeSpec{Annotations: called("made")}, VolumeInfo: &swarmv1.VolumeInfo{VolumeId: "x"}},
		&swarmv1.Volume{Id: "used", Spec: &swarmv1.VolumeSpec{Annotations: called("used")}, PublishStatus: []*swarmv1.VolumePublishStatus{{NodeId: "n"}}},
	)
	must[*swarmv1.RemoveVolumeResponse](t)(s.RemoveVolume(t.Context(), &swarmv1.RemoveVolumeRequest{VolumeId: "made"}))
	if !s.store.View().Volumes.Get("made").GetPendingDelete() {
		t.Error("the volume was not marked for deletion")
	}
	_, err := s.RemoveVolume(t.Context(), &swarmv1.RemoveVolumeRequest{VolumeId: "used"})
	wantError(t, err, codes.FailedPrecondition, "volume used is in use by node n")
	must[*swarmv1.RemoveVolumeResponse](t)(s.RemoveVolume(t.Context(), &swarmv1.RemoveVolumeRequest{VolumeId: "used", Force: true}))
	if s.store.View().Volumes.Get("used") != nil {
		t.Error("the volume is still in the store")
	}
}

func TestClusterMounts_areRefusedUnlessTheServiceHasThem(t *testing.T) {
	mounting := func(s *swarmv1.ServiceSpec) {
		s.GetTask().GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_CLUSTER, Source: "v", Target: "/v"}}
	}
	const refusal = "mount at /v: " + volumespec.NoClusterVolumes
	s := newSwarm(t, &swarmv1.Service{Id: "id", Spec: webSpec("old", mounting)})
	_, err := s.tryService(t, webSpec("web", mounting))
	wantError(t, err, codes.InvalidArgument, refusal)
	_, err = s.updateServiceSpec(t, s.service(t, webSpec("web")).GetId(), webSpec("web", mounting))
	wantError(t, err, codes.InvalidArgument, refusal)
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, "id", webSpec("old", mounting, image("other"))))
}
