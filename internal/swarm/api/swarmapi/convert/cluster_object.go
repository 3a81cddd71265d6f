package convert

import (
	"crypto/x509"
	"encoding/pem"
	"net/netip"
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
)

// Defaults of a new swarm.
const (
	clusterName      = "default"
	historyLimit     = 5
	snapshotInterval = 10000
	slowFollowers    = 500
	heartbeatTick    = 1
	electionTick     = 10
	certExpiry       = 90 * 24 * time.Hour
	dataPathPort     = 4789
	subnetSize       = 24
	addressPool      = "10.0.0.0/8"

	// heartbeatPeriod is the period that the API shows while the dispatcher chooses it by
	// the number of nodes. The dispatcher never chooses a longer one.
	heartbeatPeriod = 5 * time.Second
)

// Cluster converts a cluster object to the API's form, without keys.
func Cluster(c *swarmv1.Cluster) api.Swarm {
	info := api.ClusterInfo{
		ID: c.GetId(), Meta: metaOf(c.GetMeta()), Spec: clusterSpecOf(c.GetSpec()),
		TLSInfo:                api.TLSInfo{TrustRoot: string(c.GetRootCa().GetCaCert())},
		RootRotationInProgress: c.GetRootCa().GetRootRotation() != nil,
		DefaultAddrPool:        []netip.Prefix{},
		SubnetSize:             c.GetSubnetSize(), DataPathPort: c.GetVXLANUDPPort(),
	}
	// During a CA rotation this is the new root: clients count the nodes whose
	// certificates it has issued.
	issuer := c.GetRootCa().GetCaCert()
	if r := c.GetRootCa().GetRootRotation(); r != nil {
		issuer = r.GetCaCert()
	}
	if block, _ := pem.Decode(issuer); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			info.TLSInfo.CertIssuerSubject, info.TLSInfo.CertIssuerPublicKey = cert.RawSubject, cert.RawSubjectPublicKeyInfo
		}
	}
	for _, pool := range c.GetDefaultAddressPool() {
		if p, err := netip.ParsePrefix(pool); err == nil {
			info.DefaultAddrPool = append(info.DefaultAddrPool, p)
		}
	}
	if len(info.DefaultAddrPool) == 0 {
		info.DefaultAddrPool = []netip.Prefix{netip.MustParsePrefix(addressPool)}
	}
	if info.SubnetSize == 0 {
		info.SubnetSize = subnetSize
	}
	if info.DataPathPort == 0 {
		info.DataPathPort = dataPathPort
	}
	tokens := c.GetRootCa().GetJoinTokens()
	return api.Swarm{ClusterInfo: info, JoinTokens: api.JoinTokens{Worker: tokens.GetWorker(), Manager: tokens.GetManager()}}
}

func clusterSpecOf(s *swarmv1.ClusterSpec) api.Spec {
	history, old := s.GetOrchestration().GetTaskHistoryRetentionLimit(), s.GetRaft().GetKeepOldSnapshots()
	spec := api.Spec{
		Annotations:   annotationsOf(s.GetAnnotations()),
		Orchestration: api.OrchestrationConfig{TaskHistoryRetentionLimit: &history},
		Raft: api.RaftConfig{
			SnapshotInterval: s.GetRaft().GetSnapshotInterval(), KeepOldSnapshots: &old,
			LogEntriesForSlowFollowers: s.GetRaft().GetLogEntriesForSlowFollowers(),
			ElectionTick:               int(s.GetRaft().GetElectionTick()), HeartbeatTick: int(s.GetRaft().GetHeartbeatTick()),
		},
		Dispatcher: api.DispatcherConfig{HeartbeatPeriod: s.GetDispatcher().GetHeartbeatPeriod().AsDuration()},
		CAConfig: api.CAConfig{
			NodeCertExpiry: s.GetCaConfig().GetNodeCertExpiry().AsDuration(),
			ForceRotate:    s.GetCaConfig().GetForceRotate(),
		},
		TaskDefaults:     api.TaskDefaults{LogDriver: driverOf(s.GetTaskDefaults().GetLogDriver())},
		EncryptionConfig: api.EncryptionConfig{AutoLockManagers: s.GetEncryptionConfig().GetAutoLockManagers()},
	}
	if spec.Dispatcher.HeartbeatPeriod == 0 {
		spec.Dispatcher.HeartbeatPeriod = heartbeatPeriod
	}
	for _, ca := range s.GetCaConfig().GetExternalCas() {
		spec.CAConfig.ExternalCAs = append(spec.CAConfig.ExternalCAs, &api.ExternalCA{
			Protocol: api.ExternalCAProtocol(EnumName(ca.GetProtocol())), URL: ca.GetUrl(),
			Options: ca.GetOptions(), CACert: string(ca.GetCaCert()),
		})
	}
	return spec
}

// StoredClusterSpec converts a spec from the API, with defaults for the fields that are
// not set. was is the spec that it replaces, nil for a new swarm; fields that the API
// does not have are copied from it.
func StoredClusterSpec(s api.Spec, was *swarmv1.ClusterSpec) (*swarmv1.ClusterSpec, error) {
	if s.Name != "" && s.Name != clusterName {
		return nil, dockerapi.Invalid("swarm spec must be named %q", clusterName)
	}
	s.Name = clusterName
	spec := &swarmv1.ClusterSpec{}
	if was != nil {
		spec = proto.CloneOf(was)
	}
	spec.Annotations = annotate(was.GetAnnotations(), s.Annotations)
	spec.Orchestration = &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: valueOr(s.Orchestration.TaskHistoryRetentionLimit, historyLimit)}
	election, heartbeat := orDefault(s.Raft.ElectionTick, electionTick), orDefault(s.Raft.HeartbeatTick, heartbeatTick)
	if heartbeat < 0 || election <= heartbeat || int(uint32(election)) != election {
		return nil, dockerapi.Invalid("invalid Raft ticks: ElectionTick (%d) must be greater than HeartbeatTick (%d)", election, heartbeat)
	}
	spec.Raft = &swarmv1.RaftConfig{
		SnapshotInterval: orDefault(s.Raft.SnapshotInterval, snapshotInterval), KeepOldSnapshots: valueOr(s.Raft.KeepOldSnapshots, 0),
		LogEntriesForSlowFollowers: orDefault(s.Raft.LogEntriesForSlowFollowers, slowFollowers),
		HeartbeatTick:              uint32(heartbeat), ElectionTick: uint32(election),
	}
	spec.Dispatcher = storedDispatcher(s.Dispatcher, was)
	spec.CaConfig = &swarmv1.CAConfig{
		NodeCertExpiry: durationpb.New(orDefault(s.CAConfig.NodeCertExpiry, certExpiry)),
		SigningCaCert:  []byte(s.CAConfig.SigningCACert), SigningCaKey: []byte(s.CAConfig.SigningCAKey),
		ForceRotate: s.CAConfig.ForceRotate,
	}
	for _, ca := range s.CAConfig.ExternalCAs {
		if ca == nil {
			continue
		}
		protocol, ok := ParseEnum[swarmv1.ExternalCA_CAProtocol](swarmv1.ExternalCA_CAProtocol_value, string(ca.Protocol))
		if !ok {
			return nil, dockerapi.Invalid("invalid protocol: %q", ca.Protocol)
		}
		spec.CaConfig.ExternalCas = append(spec.CaConfig.ExternalCas, &swarmv1.ExternalCA{
			Protocol: protocol, Url: ca.URL, Options: ca.Options, CaCert: []byte(ca.CACert),
		})
	}
	spec.TaskDefaults = &swarmv1.TaskDefaults{LogDriver: storedDriver(s.TaskDefaults.LogDriver)}
	spec.EncryptionConfig = &swarmv1.EncryptionConfig{AutoLockManagers: s.EncryptionConfig.AutoLockManagers}
	return spec, nil
}

// storedDispatcher leaves the heartbeat period to the dispatcher until a user sets
// another one. Clients send back the period that Cluster shows, which does not mean
// that the user has set it.
func storedDispatcher(d api.DispatcherConfig, was *swarmv1.ClusterSpec) *swarmv1.DispatcherConfig {
	automatic := was != nil && was.GetDispatcher().GetHeartbeatPeriod().AsDuration() == 0
	if d.HeartbeatPeriod == 0 || automatic && d.HeartbeatPeriod == heartbeatPeriod {
		return &swarmv1.DispatcherConfig{}
	}
	return &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(d.HeartbeatPeriod)}
}

func orDefault[T comparable](value, otherwise T) T {
	var none T
	if value == none {
		return otherwise
	}
	return value
}

func valueOr[T any](value *T, otherwise T) T {
	if value == nil {
		return otherwise
	}
	return *value
}

// CheckAddressPools returns an error for address pools from which no network can be allocated.
func CheckAddressPools(pools []netip.Prefix, size uint32) error {
	if size == 0 {
		size = subnetSize
	}
	// Smaller networks have no addresses left for tasks after those that the swarm itself
	// needs.
	if size > 29 {
		return dockerapi.Invalid("subnet size is out of range: %d", size)
	}
	for _, p := range pools {
		switch {
		case !p.IsValid():
			return dockerapi.Invalid("invalid CIDR in the default address pools: write them as 10.0.0.0/8")
		case int(size) < p.Bits():
			return dockerapi.Invalid("invalid CIDR: %q. Subnet size is too small for pool: %d", p, size)
		}
	}
	return nil
}

func CIDRs(pools []netip.Prefix) []string {
	var texts []string
	for _, p := range pools {
		texts = append(texts, p.Masked().String())
	}
	return texts
}
