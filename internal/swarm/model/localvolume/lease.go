package localvolume

import (
	"slices"
	"time"
)

// The kinds of the resources that hold a Lease and a Failover, as JSON. The JSON names and values must not change.
const (
	LeaseKind    = "skep.lease"
	FailoverKind = "skep.failed-over"
)

// LeaseTime is how long a home may serve after it has asked for a renewal. Nodes of all releases must agree on it.
const LeaseTime = 50 * time.Second

// Lease is the right of a home to serve some data, which its standby may take over once the lease has expired.
// docs/design/failover.md has the rules.
type Lease struct {
	ID   string `json:"id"`
	Home Node   `json:"home"`
	// Standby is the ID of the standby, and Witness its node.
	Standby string `json:"standby"`
	Witness Node   `json:"witness"`
	// Volumes is sorted.
	Volumes []string   `json:"volumes"`
	State   LeaseState `json:"state"`
	// LastContact is when Witness has first confirmed the revocation. Nobody has renewed the lease since.
	LastContact time.Time `json:"lastContact,omitzero"`
	// Error says why the last attempt to leave the present state has failed.
	Error string `json:"error,omitempty"`
	// IsManual is set once a user has begun the failover, so that the leader does not try the same.
	IsManual bool `json:"isManual,omitempty"`
}

// HasSameTerms reports whether two leases have the same home, standby and data.
func (l *Lease) HasSameTerms(other *Lease) bool {
	hasSameNodes := l.Home.ID == other.Home.ID && l.Witness.ID == other.Witness.ID
	return hasSameNodes && l.Standby == other.Standby && slices.Equal(l.Volumes, other.Volumes)
}

// IsRevoked reports whether the managers have stopped renewing the lease. It may have expired since.
func (l *Lease) IsRevoked() bool { return l.State == Revoked || l.State == Expired }

// LeaseState is how far a lease has come. A lease is held again if its home returns in time.
type LeaseState string

// The states of a lease, in order.
const (
	Offered LeaseState = "offered"
	Held    LeaseState = "held"
	Revoked LeaseState = "revoked"
	Expired LeaseState = "expired"
)

// Failover records that a standby has become the current data, and what that has given up.
type Failover struct {
	ID string `json:"id"`
	// Owner is Record.OwnerText.
	Owner       string    `json:"owner"`
	From        Node      `json:"from"`
	To          Node      `json:"to"`
	At          time.Time `json:"at"`
	IsAutomatic bool      `json:"isAutomatic,omitempty"`
	// DataTime is the time of the standby. It lacks the later writes.
	DataTime time.Time `json:"dataTime"`
	// LastContact is that of the lease, or zero without one.
	LastContact time.Time `json:"lastContact,omitzero"`
	// Copies has the volumes of which From may still have such writes. Each value is the present name or path of that
	// copy, or empty until From has returned.
	Copies map[string]string `json:"copies,omitempty"`
}

// FailoverNews is how long a failover is reported even if it has left no writes behind.
const FailoverNews = 24 * time.Hour
