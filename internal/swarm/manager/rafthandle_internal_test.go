package manager

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// dockerManager is the part of a manager of Docker's swarm mode that this test needs.
type dockerManager struct {
	swarmv1.UnimplementedControlServer
	cluster *swarmv1.Cluster
}

func (d dockerManager) ListClusters(context.Context, *swarmv1.ListClustersRequest) (*swarmv1.ListClustersResponse, error) {
	return &swarmv1.ListClustersResponse{Clusters: []*swarmv1.Cluster{d.cluster}}, nil
}

func TestCheckManagers_acceptsDockerOnlyDuringATakeover(t *testing.T) {
	for _, c := range []struct {
		takeover string
		want     error
	}{{"", ErrManagedByDocker}, {skeplabel.TakeoverOpen, nil}} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		manager := dockerManager{cluster: &swarmv1.Cluster{Spec: &swarmv1.ClusterSpec{
			Annotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.Takeover: c.takeover}},
		}}}
		docker := grpc.NewServer()
		swarmv1.RegisterControlServer(docker, manager)
		go func() { _ = docker.Serve(l) }()
		conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		if err := checkManagers(t.Context(), conn); !errors.Is(err, c.want) {
			t.Errorf("takeover %q: got error %v, want %v", c.takeover, err, c.want)
		}
		_ = conn.Close()
		docker.Stop()
	}
}
