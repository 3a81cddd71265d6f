package manager

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// access names the callers that a method serves on the port of a manager.
type access int

const (
	forAnyone   access = iota // also without a certificate, but not with that of a removed node
	forNodes                  // workers, managers and demoted managers
	forManagers               // not demoted ones
	// forManagerCertificates is for methods that change nothing and tell nothing that workers don't know.
	// A follower also serves demoted managers, because it cannot tell them from promoted workers.
	forManagerCertificates
	forSocket // only on the control socket
)

// accessTable specifies the access to each gRPC method. It must not be derived from package rpc.
func accessTable() map[string]access {
	return map[string]access{
		"CA/GetRootCACertificate":      forAnyone,
		"NodeCA/IssueNodeCertificate":  forAnyone,
		"NodeCA/NodeCertificateStatus": forAnyone,

		"Attachments/Attach":              forNodes,
		"Attachments/Check":               forNodes,
		"Attachments/Name":                forNodes,
		"Dispatcher/Assignments":          forNodes,
		"Dispatcher/Heartbeat":            forNodes,
		"Dispatcher/Session":              forNodes,
		"Dispatcher/Tasks":                forNodes,
		"Dispatcher/UpdateTaskStatus":     forNodes,
		"Dispatcher/UpdateVolumeStatus":   forNodes,
		"Heartbeats/Exchange":             forNodes,
		"Statuses/Report":                 forNodes,
		"NodeVolumes/Check":               forNodes,
		"NodeVolumes/RenewLeases":         forNodes,
		"NodeVolumes/Removed":             forNodes,
		"Images/IsUnused":                 forNodes,
		"Images/Resolve":                  forNodes,
		"Images/Bring":                    forNodes,
		"LogBroker/ListenSubscriptions":   forNodes,
		"LogBroker/PublishLogs":           forNodes,
		"Networks/Find":                   forNodes,
		"Networks/Follow":                 forNodes,
		"Networks/Look":                   forNodes,
		"Networks/Settle":                 forNodes,
		"Reading/GetNode":                 forNodes,
		"Reading/GetService":              forNodes,
		"Reading/GetTask":                 forNodes,
		"Reading/ListClusters":            forNodes,
		"Reading/ListNetworks":            forNodes,
		"Reading/ListNodes":               forNodes,
		"Reading/ListServiceStatuses":     forNodes,
		"Reading/ListServices":            forNodes,
		"Reading/ListTasks":               forNodes,
		"Reading/Watch":                   forNodes,
		"ResourceAllocator/AttachNetwork": forNodes,
		"ResourceAllocator/DetachNetwork": forNodes,

		"CA/GetUnlockKey":             forManagers,
		"Control/CreateConfig":        forManagers,
		"Control/CreateExtension":     forManagers,
		"Control/CreateNetwork":       forManagers,
		"Control/CreateResource":      forManagers,
		"Control/CreateSecret":        forManagers,
		"Control/CreateService":       forManagers,
		"Control/CreateVolume":        forManagers,
		"Control/GetCluster":          forManagers,
		"Control/GetConfig":           forManagers,
		"Control/GetExtension":        forManagers,
		"Control/GetNetwork":          forManagers,
		"Control/GetNode":             forManagers,
		"Control/GetResource":         forManagers,
		"Control/GetSecret":           forManagers,
		"Control/GetService":          forManagers,
		"Control/GetTask":             forManagers,
		"Control/GetVolume":           forManagers,
		"Control/ListClusters":        forManagers,
		"Control/ListConfigs":         forManagers,
		"Control/ListNetworks":        forManagers,
		"Control/ListNodes":           forManagers,
		"Control/ListResources":       forManagers,
		"Control/ListSecrets":         forManagers,
		"Control/ListServiceStatuses": forManagers,
		"Control/ListServices":        forManagers,
		"Control/ListTasks":           forManagers,
		"Control/ListVolumes":         forManagers,
		"Control/RemoveConfig":        forManagers,
		"Control/RemoveExtension":     forManagers,
		"Control/RemoveNetwork":       forManagers,
		"Control/RemoveNode":          forManagers,
		"Control/RemoveResource":      forManagers,
		"Control/RemoveSecret":        forManagers,
		"Control/RemoveService":       forManagers,
		"Control/RemoveTask":          forManagers,
		"Control/RemoveVolume":        forManagers,
		"Control/UpdateCluster":       forManagers,
		"Control/UpdateConfig":        forManagers,
		"Control/UpdateNode":          forManagers,
		"Control/UpdateResource":      forManagers,
		"Control/UpdateSecret":        forManagers,
		"Control/UpdateService":       forManagers,
		"Control/UpdateVolume":        forManagers,
		"Heartbeats/Record":           forManagers,
		"Logs/SubscribeLogs":          forManagers,
		"Raft/ProcessRaftMessage":     forManagers,
		"Raft/StreamRaftMessage":      forManagers,
		"RaftMembership/Join":         forManagers,
		"RaftMembership/Leave":        forManagers,
		"RaftTransport/Messages":      forManagers,
		"RaftTransport/Snapshot":      forManagers,
		"OneOffs/Create":              forManagers,
		"OneOffs/Renew":               forManagers,
		"OneOffs/Start":               forManagers,
		"Volumes/CancelMove":          forManagers,
		"Volumes/FailOver":            forManagers,
		"Volumes/GiveUp":              forManagers,
		"Volumes/HandOver":            forManagers,
		"Volumes/List":                forManagers,
		"Volumes/Move":                forManagers,
		"Volumes/Removed":             forManagers,
		"Volumes/Use":                 forManagers,

		"Health/Check":        forManagerCertificates,
		"Raft/ResolveAddress": forManagerCertificates,
		"RaftTransport/Hello": forManagerCertificates,

		"Backup/Read": forSocket,
		"Watch/Watch": forSocket,
	}
}

// allMethods returns the full names of all methods in the protocols, by their names in accessTable.
func allMethods() map[string]string {
	all := map[string]string{}
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		if p := string(file.Package()); p != "docker.swarmkit.v1" && !strings.HasPrefix(p, "skep.") {
			return true
		}
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := "/" + string(service.Methods().Get(j).Name())
				all[string(service.Name())+method] = "/" + string(service.FullName()) + method
			}
		}
		return true
	})
	return all
}

func TestAccess_tableHasEveryMethod(t *testing.T) {
	methods, table := allMethods(), accessTable()
	if got, want := slices.Sorted(maps.Keys(table)), slices.Sorted(maps.Keys(methods)); !slices.Equal(got, want) {
		t.Errorf("accessTable has the rows\n%v\nbut the methods are\n%v", got, want)
	}
	servers := found(t, catest.Root(t)).servers.Load()
	for _, server := range []*rpc.Server{servers.remote, servers.local} {
		for service, info := range server.GetServiceInfo() {
			for _, method := range info.Methods {
				name := service[strings.LastIndex(service, ".")+1:] + "/" + method.Name
				if _, ok := table[name]; !ok {
					t.Errorf("a manager serves %s, which has no row in accessTable", name)
				}
			}
		}
	}
}

// callsPerConnection is below the limit for clients without a certificate.
const callsPerConnection = 10

func TestAccess_isAsInTheTable(t *testing.T) {
	p := foundPair(t)
	manager, worker := p.node("manager", managerRole), p.node("worker", workerRole)
	demoted, removed := p.node("demoted", managerRole), p.node("removed", managerRole)
	removedWorker, unknown := p.node("removed-worker", workerRole), p.signed("unknown", managerRole)
	p.demote("demoted")
	p.remove("removed")
	p.remove("removed-worker")
	asWorker := []access{forAnyone, forNodes}
	asManager := []access{forAnyone, forNodes, forManagers, forManagerCertificates}
	callers := map[string]struct {
		identity *ca.Identity
		forwards bool // in the name of the other manager of the pair
		served   []access
		// formerManager is served by the rows forManagerCertificates, at least on a follower.
		formerManager bool
	}{
		"no certificate":                 {served: []access{forAnyone}},
		"a worker":                       {identity: worker, served: asWorker},
		"a manager":                      {identity: manager, served: asManager},
		"a demoted manager":              {identity: demoted, served: asWorker, formerManager: true},
		"an unknown manager":             {identity: unknown, served: asWorker, formerManager: true},
		"a removed manager":              {identity: removed},
		"a removed worker":               {identity: removedWorker},
		"a worker as forwarder":          {identity: worker, forwards: true},
		"a demoted manager as forwarder": {identity: demoted, forwards: true},
		"a removed manager as forwarder": {identity: removed, forwards: true},
	}
	methods, table := allMethods(), accessTable()
	for where, m := range p.both() {
		other := p.leader
		if m == p.leader {
			other = p.follower
		}
		for kind, c := range callers {
			ctx, sender := p.ctx(), uint64(1) // no member has this raft ID
			if c.forwards {
				ctx, sender = forwardedFor(ctx, other.cfg.Identity.Subject().NodeID, ca.ManagerName), other.raftID()
			}
			var conn *grpc.ClientConn
			for i, name := range slices.Sorted(maps.Keys(table)) {
				if i%callsPerConnection == 0 {
					conn = m.dial(c.identity)
				}
				row := table[name]
				want := slices.Contains(c.served, row)
				if c.formerManager && row == forManagerCertificates {
					want = m == p.follower || name == "RaftTransport/Hello" // a removed member must learn that it is
				}
				err := try(ctx, conn, methods[name], requestFor(t, name, sender, m))
				if isServed(err) != want {
					t.Errorf("%s on the %s for %s: got %v, want served=%t", name, where, kind, err, want)
				}
			}
		}
	}
}

// requestFor returns a request without an effect. Most are no valid protobuf, which only the service
// itself notices. Raft checks the sender of a message, so its requests are real.
func requestFor(t *testing.T, method string, sender uint64, to *running) proto.Message {
	message := raftMessage(t, sender, to)
	switch method {
	case "Raft/ProcessRaftMessage":
		return &swarmv1.ProcessRaftMessageRequest{Message: message}
	case "Raft/StreamRaftMessage":
		return &swarmv1.StreamRaftMessageRequest{Message: message}
	case "RaftTransport/Messages":
		return &skepv1.MessageBatch{From: sender, To: to.raftID(), Messages: [][]byte{message}}
	case "RaftTransport/Snapshot":
		return &skepv1.SnapshotPiece{Message: message}
	}
	invalid := &emptypb.Empty{}
	invalid.ProtoReflect().SetUnknown([]byte{0xff})
	return invalid
}

// try sends one request to a method of any kind, and returns the error of the first response.
func try(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) error {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(request) // RecvMsg returns the error
	_ = stream.CloseSend()
	return stream.RecvMsg(&emptypb.Empty{})
}

// isServed reports whether a request of requestFor has reached its service.
func isServed(err error) bool {
	return err == nil || errors.Is(err, io.EOF) || status.Code(err) == codes.InvalidArgument ||
		status.Code(err) == codes.Internal && strings.Contains(err.Error(), "unmarshal")
}
