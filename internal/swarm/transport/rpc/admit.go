package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const managerRole = swarmv1.NodeRole_MANAGER

// Metadata keys with which a manager names the original caller of a forwarded call.
const (
	forwardedKey  = "forwarded_cert" // "true"; the next three are empty if the caller showed no certificate
	forwardedCN   = "forwarded_cert_cn"
	forwardedOrg  = "forwarded_cert_org"
	forwardedOU   = "forwarded_cert_ou"
	forwardedSum  = "forwarded_cert_fingerprint" // missing from Docker's managers
	remoteAddrKey = "remote_addr"
	redirectKey   = "redirect" // set in every forwarded call
)

var errSuperseded = status.Error(codes.Unauthenticated, "the swarm's root certificate is being rotated or was "+
	"rotated, and the managers have no record of this node's certificate: let the node leave, then join again")

// identify returns the caller, if it is anonymous or a node of the swarm. forwarded reports whether
// another manager forwarded the call; c is then the original caller.
func (s *Server) identify(ctx context.Context) (c Caller, forwarded bool, err error) {
	forwarded = isForwarded(ctx)
	own := s.cfg.Identity.Subject()
	if s.local {
		if forwarded {
			return c, false, status.Error(codes.PermissionDenied, "the control socket accepts no forwarded calls")
		}
		return Caller{NodeID: own.NodeID, ClusterID: own.ClusterID, Role: managerRole, Local: true}, false, nil
	}
	c, err = s.authenticate(ctx, own.ClusterID)
	if !forwarded {
		return c, false, err
	}
	if err == nil && (c.Anonymous || c.Role != managerRole) {
		err = status.Error(codes.PermissionDenied, "only managers of this swarm may forward calls")
	}
	if err != nil {
		// Without this trailer, the forwarding manager would return the error to the original caller
		// as the leader's answer.
		verdict := statusNotMember
		if errors.Is(err, errSuperseded) {
			verdict = statusNotLeader // it retries, soon over a connection with its current certificate
		}
		_ = grpc.SetTrailer(ctx, metadata.Pairs(statusKey, verdict))
		return c, true, err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	c, err = s.identifyForwarded(md, c, own.ClusterID)
	return c, true, err
}

func isForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, redirectKey)) > 0 ||
		len(metadata.ValueFromIncomingContext(ctx, forwardedKey)) > 0
}

// checkRole returns an error unless c may use a method with the rule r now.
func (s *Server) checkRole(r rule, c Caller) error {
	switch {
	case c.Local:
		return nil
	case c.ForwardedBy != "" && !r.leader:
		// Followers serve these methods, and cannot tell whether the forwarder is still a manager.
		return status.Error(codes.PermissionDenied, "only calls for the leader may be forwarded")
	case c.ForwardedBy != "" && c.ForwardedBy != c.NodeID && s.cfg.Demoted(c.ForwardedBy):
		return errNotMember // with PermissionDenied, the caller would conclude that it was removed
	case r.allowed == anyone:
		return nil
	case r.allowed == socket:
		return status.Error(codes.PermissionDenied, "only available through the control socket on the manager's machine")
	case c.Anonymous:
		return status.Error(codes.PermissionDenied, "only available to nodes of this swarm, and no client certificate was presented")
	case r.allowed == nodes:
		return nil
	case c.Role != managerRole:
		return status.Errorf(codes.PermissionDenied, "only available to managers, and node %s is a worker", c.NodeID)
	case r.allowed == managers && s.cfg.Demoted(c.NodeID):
		return status.Errorf(codes.PermissionDenied,
			"only available to managers, and node %s has been demoted or is unknown", c.NodeID)
	}
	return nil
}

// authenticate reads the client certificate of the connection. A certificate that is presented must
// be valid, even for methods that need none.
func (s *Server) authenticate(ctx context.Context, clusterID string) (Caller, error) {
	c := Caller{Anonymous: true}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		c.Addr = p.Addr.String()
	}
	conn := connectionOf(ctx)
	if conn.peer == nil {
		return c, nil
	}
	c.Certificate = conn.peer.Fingerprint
	c, err := s.checkMember(c, conn.peer.Subject, clusterID)
	if err == nil && s.cfg.Superseded(conn.peer) {
		conn.closeIn(closeGrace) // the node may have a newer certificate by now
		return c, errSuperseded
	}
	return c, err
}

func (s *Server) checkMember(c Caller, subject ca.Subject, clusterID string) (Caller, error) {
	if subject.ClusterID != clusterID {
		return c, status.Errorf(codes.PermissionDenied, "node %s belongs to another swarm", subject.NodeID)
	}
	if s.cfg.Blocked(subject.NodeID) {
		return c, status.Errorf(codes.PermissionDenied, "node %s was removed from the swarm: let it leave, then join again", subject.NodeID)
	}
	c.Anonymous = false
	c.NodeID, c.ClusterID, c.Role = subject.NodeID, subject.ClusterID, subject.Role
	return c, nil
}

// identifyForwarded returns the original caller of a call forwarded by the manager `by`. Without
// forwarded_cert metadata the caller is that manager itself: calls from its control socket are
// forwarded that way.
func (s *Server) identifyForwarded(md metadata.MD, by Caller, clusterID string) (Caller, error) {
	if firstValue(md, forwardedKey) != "true" {
		by.ForwardedBy = by.NodeID
		return by, nil
	}
	c := Caller{Anonymous: true, Addr: firstValue(md, remoteAddrKey), ForwardedBy: by.NodeID}
	subject := ca.Subject{NodeID: firstValue(md, forwardedCN), ClusterID: firstValue(md, forwardedOrg)}
	unit := firstValue(md, forwardedOU)
	if subject == (ca.Subject{}) && unit == "" {
		return c, nil
	}
	switch {
	case subject.NodeID == "" || subject.ClusterID == "":
		return c, status.Error(codes.PermissionDenied, "forwarded call names no node or swarm")
	case unit == ca.ManagerName:
		subject.Role = managerRole
	case unit == ca.WorkerName:
		subject.Role = swarmv1.NodeRole_WORKER
	default:
		return c, status.Errorf(codes.PermissionDenied, "forwarded call has the unknown node role %q", unit)
	}
	c.Certificate = ca.Fingerprint(firstValue(md, forwardedSum))
	return s.checkMember(c, subject, clusterID)
}

// forwardedMetadata returns the metadata for forwarding a call of c.
func forwardedMetadata(c Caller) metadata.MD {
	md := metadata.MD{redirectKey: {"@"}}
	if c.Local {
		return md
	}
	unit := ""
	if !c.Anonymous {
		unit = ca.WorkerName
		if c.Role == managerRole {
			unit = ca.ManagerName
		}
	}
	md[forwardedKey] = []string{"true"}
	md[forwardedCN] = []string{c.NodeID}
	md[forwardedOrg] = []string{c.ClusterID}
	md[forwardedOU] = []string{unit}
	md[forwardedSum] = []string{string(c.Certificate)}
	md[remoteAddrKey] = []string{c.Addr}
	return md
}

func firstValue(md metadata.MD, key string) string {
	if v := md[key]; len(v) > 0 {
		return v[0]
	}
	return ""
}
