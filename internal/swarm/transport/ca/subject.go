package ca

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// DNS names in certificates, by which clients address a server.
const (
	ManagerName = "swarm-manager" // any manager
	WorkerName  = "swarm-worker"
	CAName      = "swarm-ca" // any manager, for requests to the CA
)

// fipsPrefix starts the IDs of clusters that only admit nodes with FIPS-validated cryptography.
const fipsPrefix = "FIPS."

// Subject is the node identity in a certificate.
type Subject struct {
	NodeID    string
	ClusterID string
	Role      swarmv1.NodeRole
}

// SubjectOf parses the subject of a node's certificate.
func SubjectOf(leaf *x509.Certificate) (Subject, error) {
	name := leaf.Subject
	if name.CommonName == "" || len(name.Organization) == 0 || name.Organization[0] == "" || len(name.OrganizationalUnit) == 0 {
		return Subject{}, fmt.Errorf("the certificate's subject %q does not contain a node, cluster and role", name)
	}
	s := Subject{NodeID: name.CommonName, ClusterID: name.Organization[0]}
	if strings.HasPrefix(s.ClusterID, fipsPrefix) {
		return Subject{}, fmt.Errorf("cluster %s only admits nodes in FIPS mode", s.ClusterID)
	}
	switch role := name.OrganizationalUnit[0]; role {
	case ManagerName:
		s.Role = swarmv1.NodeRole_MANAGER
	case WorkerName:
		s.Role = swarmv1.NodeRole_WORKER
	default:
		return Subject{}, fmt.Errorf("the certificate of node %s has the unknown role %q", s.NodeID, role)
	}
	return s, nil
}

// PeerSubject returns the peer's identity on a connection that uses an Identity's TLS configuration,
// or false if it presented no certificate. Do not use VerifiedChains, which those configurations
// leave empty.
func PeerSubject(state tls.ConnectionState) (Subject, bool) {
	if len(state.PeerCertificates) == 0 {
		return Subject{}, false
	}
	s, err := SubjectOf(state.PeerCertificates[0])
	return s, err == nil
}

// roleUnit returns the organizational unit of a role.
func roleUnit(role swarmv1.NodeRole) string {
	if role == swarmv1.NodeRole_MANAGER {
		return ManagerName
	}
	return WorkerName
}

// Names returns the DNS names of the node's certificate.
func (s Subject) Names() []string {
	names := []string{roleUnit(s.Role), s.NodeID}
	if s.Role == swarmv1.NodeRole_MANAGER {
		names = append(names, CAName)
	}
	return names
}
