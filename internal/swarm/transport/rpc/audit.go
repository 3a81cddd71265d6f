package rpc

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/audit"
)

// effectOf returns what a method does. Methods of the Control and Volumes services, joins, one-offs, and
// reads of credentials are audited; the routine calls of nodes are not.
func effectOf(method string) (effect audit.Effect, audited bool) {
	switch method {
	case swarmv1.CA_GetUnlockKey_FullMethodName, skepv1.Backup_Read_FullMethodName,
		swarmv1.Control_GetCluster_FullMethodName, swarmv1.Control_ListClusters_FullMethodName:
		return audit.Credentials, true
	case swarmv1.NodeCA_IssueNodeCertificate_FullMethodName, skepv1.OneOffs_Create_FullMethodName:
		return audit.Change, true
	}
	if rules[method].idempotent {
		effect = audit.Read
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	return effect, service == swarmv1.Control_ServiceDesc.ServiceName || service == skepv1.Volumes_ServiceDesc.ServiceName
}

// audited returns a handler that writes the calls of a method to the audit log. Calls through a Pipe
// are left out: the Docker API has logged them with their user.
func (s *Server) audited(method string, next grpc.StreamHandler) grpc.StreamHandler {
	effect, ok := effectOf(method)
	if !ok || s.cfg.Audit == nil {
		return next
	}
	return func(impl any, raw grpc.ServerStream) error {
		if connectionOf(raw.Context()).socket == nil {
			return next(impl, raw)
		}
		stream := &auditedStream{ServerStream: raw}
		if effect == audit.Change {
			stream.method = methodDescriptor(method)
		}
		err := next(impl, stream)
		entry := audit.Entry{Time: time.Now().UTC(), Method: "gRPC", Path: method, Name: stream.name, ID: stream.id, Effect: effect}
		entry.User, entry.Via = s.userOf(raw)
		switch code := status.Code(err); code {
		case codes.OK:
			entry.Outcome, entry.Status = audit.OK, http.StatusOK
		case codes.PermissionDenied, codes.Unauthenticated:
			entry.Outcome, entry.Error = audit.Denied, code.String()
		default:
			entry.Outcome, entry.Error = audit.Failed, code.String() // the message may quote the request
		}
		// Other managers forward a read of the join tokens for each docker info.
		routine := effect == audit.Read || effect == audit.Credentials && isForwarded(raw.Context())
		if !routine || entry.Outcome == audit.Denied {
			s.cfg.Audit.Write(entry)
		}
		return err
	}
}

// userOf returns the client of a call by its connection, whatever original caller it names.
func (s *Server) userOf(stream grpc.ServerStream) (string, audit.Via) {
	if s.local {
		return "the owner of the control socket", audit.ViaControl
	}
	if node := connectionOf(stream.Context()).peer; node != nil {
		return node.NodeID, audit.ViaNodes
	}
	client, _ := peer.FromContext(stream.Context())
	return client.Addr.String(), audit.ViaNodes
}

func methodDescriptor(method string) protoreflect.MethodDescriptor {
	name := strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", ".")
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)) // every served method has one
	descriptor, _ := found.(protoreflect.MethodDescriptor)
	return descriptor
}

// auditedStream notes the object of a call with one request and one response.
type auditedStream struct {
	grpc.ServerStream
	method   protoreflect.MethodDescriptor // nil to note nothing
	id, name string
}

func (a *auditedStream) RecvMsg(m any) error {
	err := a.ServerStream.RecvMsg(m)
	if err == nil && a.method != nil {
		a.note(m, a.method.Input())
	}
	return err
}

func (a *auditedStream) SendMsg(m any) error {
	if a.method != nil {
		a.note(m, a.method.Output())
	}
	return a.ServerStream.SendMsg(m)
}

// note reads the object from a message, which is still encoded if the call is forwarded.
func (a *auditedStream) note(m any, descriptor protoreflect.MessageDescriptor) {
	if f, encoded := m.(*frame); encoded {
		kind, err := protoregistry.GlobalTypes.FindMessageByName(descriptor.FullName())
		if err != nil {
			return
		}
		if m = kind.New().Interface(); f.decode(m) != nil {
			return
		}
	}
	if message, ok := m.(proto.Message); ok {
		a.noteFields(message.ProtoReflect())
	}
}

// noteFields notes the first ID and the first name in a request or response, in its object, and in
// the object's spec.
func (a *auditedStream) noteFields(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if field.Cardinality() == protoreflect.Repeated || !m.Has(field) {
			continue
		}
		name, isTop := string(field.Name()), strings.HasSuffix(string(m.Descriptor().Name()), "Response")
		switch {
		case field.Kind() == protoreflect.StringKind && (name == "id" || strings.HasSuffix(name, "_id")):
			a.id = cmp.Or(a.id, m.Get(field).String())
		case field.Kind() == protoreflect.StringKind && name == "volume":
			a.name = m.Get(field).String()
		case field.Kind() != protoreflect.MessageKind:
		case name == "annotations":
			annotations, _ := m.Get(field).Message().Interface().(*swarmv1.Annotations)
			a.name = cmp.Or(a.name, annotations.GetName())
		case name == "spec" || isTop:
			a.noteFields(m.Get(field).Message())
		}
	}
}
