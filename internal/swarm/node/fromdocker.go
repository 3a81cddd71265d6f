package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node/dockerstate"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// RestoredFromDocker describes a swarm whose managers were Docker Engines.
type RestoredFromDocker struct {
	Restored
	From        string          // node ID of the manager that had the state
	Term, Index uint64          // of the last entry in its log
	Torn        bool            // the last write to its log was incomplete
	Engines     []FormerManager // which can come back as workers
	// OldAddr is where the workers look for a manager; Here reports whether the new one serves there.
	OldAddr string
	Here    bool
}

// FormerManager is a Docker Engine that was a manager.
type FormerManager struct {
	NodeID, Hostname string
	// Dir replaces the engine's swarm directory, so that it comes back as a worker.
	Dir string
}

// RestoreFromDocker is like Restore, from the directory of a Docker manager, which it does not
// change. The new manager gets the old one's addresses, unless r names others.
func RestoreFromDocker(r RestoreRequest, dir, unlockKey string) (*RestoredFromDocker, error) {
	from, err := readDocker(dir, unlockKey)
	if err != nil {
		return nil, err
	}
	return r.createFrom(from)
}

func (r RestoreRequest) createFrom(from *dockerstate.Manager) (*RestoredFromDocker, error) {
	if err := checkSecretDrivers(from.State.GetStore().GetSecrets()); err != nil {
		return nil, err
	}
	r.Listen = cmp.Or(r.Listen, from.Addresses.ListenAddr)
	r.Advertise = cmp.Or(r.Advertise, reachableAddr(from.Addr))
	result := &RestoredFromDocker{From: from.NodeID, Term: from.Term, Index: from.Index, Torn: from.Torn, OldAddr: from.Addr}
	prepare := func(f folder, manager *swarmv1.Peer) (err error) {
		result.Engines, err = f.replaceManagers(from, manager)
		return err
	}
	restored, err := r.create(func() (*source, error) {
		return &source{state: from.State, index: from.Index, term: from.Term, prepare: prepare}, nil
	})
	if errors.Is(err, errExternalCA) {
		return nil, errors.New("an external CA signs this swarm's certificates, and its key is not in the directory: start Docker Engine there again, and recover the swarm with `docker swarm init --force-new-cluster`")
	} else if err != nil {
		return nil, err
	}
	result.Restored = *restored
	result.Here = restored.Advertise == from.Addr && isLocalAddress(hostOf(from.Addr), systemInterfaces)
	return result, nil
}

// checkSecretDrivers returns an error if plugins provide secrets. The state does not have their data.
func checkSecretDrivers(secrets []*swarmv1.Secret) error {
	var found []string
	for _, s := range secrets {
		if driver := s.GetSpec().GetDriver(); driver != nil {
			found = append(found, fmt.Sprintf("%s (%s)", s.GetSpec().GetAnnotations().GetName(), driver.GetName()))
		}
	}
	if found == nil {
		return nil
	}
	return fmt.Errorf("skep does not support secret drivers, and these secrets have one: %s; start Docker Engine "+
		"there again, and recover the swarm with `docker swarm init --force-new-cluster`", strings.Join(found, ", "))
}

func readDocker(dir, unlockKey string) (*dockerstate.Manager, error) {
	kek, err := parseOptionalKey(unlockKey)
	if err != nil {
		return nil, err
	}
	from, err := dockerstate.Read(dir, kek)
	if errors.Is(err, ca.ErrLocked) {
		return nil, errNoUnlockKey
	}
	return from, err
}

// replaceManagers makes a new manager the only one in the state, and the former ones workers.
func (f folder) replaceManagers(from *dockerstate.Manager, to *swarmv1.Peer) ([]FormerManager, error) {
	objects := from.State.GetStore()
	cluster := objects.GetClusters()[0]
	delete(cluster.GetSpec().GetAnnotations().GetLabels(), skeplabel.Takeover) // no Docker Engine manages it any more
	var engines []FormerManager
	for _, node := range objects.GetNodes() {
		if node.GetRole() != swarmv1.NodeRole_MANAGER && node.GetSpec().GetDesiredRole() != swarmv1.NodeRole_MANAGER {
			continue
		}
		makeWorker(node)
		engine := FormerManager{NodeID: node.GetId(), Hostname: node.GetDescription().GetHostname(), Dir: filepath.Join(f.path(enginesFolder), node.GetId())}
		if err := folder(engine.Dir).writeWorker(cluster, engine.NodeID, to, addressesOf(engine.NodeID, from)); err != nil {
			return nil, fmt.Errorf("write the certificate of %s: %w", engine.Hostname, err)
		}
		engines = append(engines, engine)
	}
	slices.SortFunc(engines, func(a, b FormerManager) int { return strings.Compare(a.Hostname+a.NodeID, b.Hostname+b.NodeID) })
	// The new manager runs no tasks: the engine of its machine is expected back as a worker of its own.
	own, now := manager.NewNode(to.GetNodeId(), cluster, swarmv1.NodeSpec_DRAIN), timestamppb.Now()
	own.Meta = &swarmv1.Meta{Version: &swarmv1.Version{Index: from.Index}, CreatedAt: now, UpdatedAt: now}
	objects.Nodes = append(objects.Nodes, own)
	return engines, nil
}

func makeWorker(node *swarmv1.Node) {
	node.Role, node.ManagerStatus = swarmv1.NodeRole_WORKER, nil
	if node.Certificate != nil {
		node.Certificate.Role = swarmv1.NodeRole_WORKER
	}
	if node.Spec == nil {
		node.Spec = &swarmv1.NodeSpec{}
	}
	node.Spec.DesiredRole = swarmv1.NodeRole_WORKER
	if node.Spec.Annotations == nil {
		node.Spec.Annotations = &swarmv1.Annotations{}
	}
	if node.Spec.Annotations.Labels == nil {
		node.Spec.Annotations.Labels = map[string]string{}
	}
	node.Spec.Annotations.Labels[skeplabel.Takeover] = skeplabel.TakeoverManager
}

// addressesOf returns the addresses that a former manager has used.
func addressesOf(id string, from *dockerstate.Manager) dockerstate.Addresses {
	if id == from.NodeID {
		return from.Addresses
	}
	a := dockerstate.Addresses{ListenAddr: "0.0.0.0:" + DefaultPort}
	members := from.State.GetMembership().GetMembers()
	if i := slices.IndexFunc(members, func(m *swarmv1.RaftMember) bool { return m.GetNodeId() == id }); i >= 0 {
		a.AdvertiseAddr = members[i].GetAddr()
	}
	return a
}

// writeWorker writes the directory with which a Docker Engine is a worker under an existing node ID.
func (f folder) writeWorker(cluster *swarmv1.Cluster, id string, manager *swarmv1.Peer, addresses dockerstate.Addresses) error {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return err
	}
	if _, err := f.issueCertificate(cluster, ca.Subject{NodeID: id, ClusterID: cluster.GetId(), Role: swarmv1.NodeRole_WORKER}); err != nil {
		return err
	}
	addresses.RemoteAddr = manager.GetAddr()
	text, err := json.Marshal(addresses)
	if err != nil {
		return err
	}
	err = durable.WriteFile(f.path(dockerstate.AddressFile), text, 0o600)
	return errors.Join(f.saveRemotes([]*swarmv1.Peer{manager}), err)
}
