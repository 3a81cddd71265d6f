package swarmapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/containerd/errdefs"
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

func (s *Router) initSwarm(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	var req api.InitRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	req.Spec.EncryptionConfig.AutoLockManagers = req.Spec.EncryptionConfig.AutoLockManagers || req.AutoLockManagers
	spec, err := convert.StoredClusterSpec(req.Spec, nil)
	if err != nil {
		return err
	}
	if err := validate.Size(nil, &swarmv1.Cluster{Spec: spec}); err != nil {
		return err
	}
	if err := validate.Labels(skeplabel.OnSwarm, nil, spec.GetAnnotations()); err != nil {
		return err
	}
	availability, err := convert.StoredAvailability(req.Availability)
	if err != nil {
		return err
	}
	if err := convert.CheckAddressPools(req.DefaultAddrPool, req.SubnetSize); err != nil {
		return err
	}
	if p := req.DataPathPort; p != 0 && (p < 1024 || p > 49151) {
		return dockerapi.Invalid("Datapath port number is not in valid range (1024-49151) : %d", p)
	}
	id, err := s.node.Init(r.Context(), node.InitRequest{
		ListenAddr: req.ListenAddr, AdvertiseAddr: req.AdvertiseAddr, DataPathAddr: req.DataPathAddr,
		DataPathPort: req.DataPathPort, ForceNewCluster: req.ForceNewCluster,
		Spec: spec, Availability: availability, AddressPools: convert.CIDRs(req.DefaultAddrPool), SubnetSize: req.SubnetSize,
	})
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, id)
}

func (s *Router) joinSwarm(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	var req api.JoinRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	availability, err := convert.StoredAvailability(req.Availability)
	if err != nil {
		return err
	}
	if len(req.RemoteAddrs) == 0 {
		return dockerapi.Invalid("at least 1 RemoteAddr is required to join")
	}
	return s.node.Join(r.Context(), node.JoinRequest{
		ListenAddr: req.ListenAddr, AdvertiseAddr: req.AdvertiseAddr, DataPathAddr: req.DataPathAddr,
		RemoteAddrs: req.RemoteAddrs, Token: req.JoinToken, Availability: availability,
	})
}

func (s *Router) leaveSwarm(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	return s.node.Leave(r.Context(), dockerapi.Bool(r, "force"))
}

func inspectSwarm(c call, w http.ResponseWriter, _ *http.Request) error {
	cluster, err := getCluster(c)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, convert.Cluster(cluster))
}

// getCluster returns the swarm's cluster object. There is only one.
func getCluster(c call) (*swarmv1.Cluster, error) {
	all, err := c.control.ListClusters(c.ctx, &swarmv1.ListClustersRequest{})
	if err != nil {
		return nil, err
	}
	if len(all.GetClusters()) == 0 {
		return nil, errNoCluster{}
	}
	return all.GetClusters()[0], nil
}

// errNoCluster is returned while the first manager is still creating the cluster object.
type errNoCluster struct{}

func (errNoCluster) Error() string { return "the swarm is being set up: try again in a moment" }
func (errNoCluster) Unwrap() error { return errdefs.ErrUnavailable }

func updateSwarm(c call, _ http.ResponseWriter, r *http.Request) error {
	var want api.Spec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	version, err := versionOf(r, "swarm")
	if err != nil {
		return err
	}
	rotation := &swarmv1.KeyRotation{}
	for key, into := range map[string]*bool{
		"rotateWorkerToken": &rotation.WorkerJoinToken, "rotateManagerToken": &rotation.ManagerJoinToken,
		"rotateManagerUnlockKey": &rotation.ManagerUnlockKey,
	} {
		if given := r.URL.Query().Get(key); given != "" {
			if *into, err = strconv.ParseBool(given); err != nil {
				return dockerapi.Invalid("invalid value for %s: %s", key, given)
			}
		}
	}
	cluster, err := getCluster(c)
	if err != nil {
		return err
	}
	spec, err := convert.StoredClusterSpec(want, cluster.GetSpec())
	if err != nil {
		return err
	}
	_, err = c.control.UpdateCluster(c.ctx, &swarmv1.UpdateClusterRequest{ClusterId: cluster.GetId(), ClusterVersion: version, Spec: spec, Rotation: rotation})
	return err
}

func (s *Router) unlockKey(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	ctx, cancel := context.WithTimeout(r.Context(), managercall.Timeout)
	defer cancel()
	client, err := s.node.CA(ctx)
	if err != nil {
		return err
	}
	key, err := client.GetUnlockKey(ctx, &swarmv1.GetUnlockKeyRequest{})
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, api.UnlockKeyResponse{UnlockKey: ca.UnlockKeyString(key.GetUnlockKey())})
}

func (s *Router) unlock(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	var req api.UnlockRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	return s.node.Unlock(r.Context(), req.UnlockKey)
}

func (s *Router) listen(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	var req wire.ListenRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	if req.TemporaryAddr == "" || req.ListenAddr != "" || req.AdvertiseAddr != "" {
		err := s.node.Listen(r.Context(), req.ListenAddr, req.AdvertiseAddr)
		if err != nil || req.TemporaryAddr == "" {
			return err
		}
	}
	return s.node.ListenTemporarily(r.Context(), req.TemporaryAddr)
}

// reconnect handles POST /swarm/reconnect, a route that engines don't have.
func (s *Router) reconnect(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	silent, err := s.node.Reconnect(r.Context(), r.URL.Query()["addr"])
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, wire.Reconnected{Silent: silent})
}
