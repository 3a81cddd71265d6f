// Package users owns the users of a swarm and their certificate authority: the stored record, the certificates, the
// types of the API, and the file for docker context import. Package authn finds the user of a request, and package
// access decides what that user may do.
package users

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// Registry has all users and their CA. It is stored as JSON in a single resource of SwarmKit, so that a new grant is
// checked against all others and stored in one step.
type Registry struct {
	// CA is nil until the first certificate is requested. It must never be part of a response.
	CA    *CA      `json:",omitempty"`
	Users []Record `json:",omitempty"` // sorted by name
}

// Record is a user with its only credential: a certificate, or an account on one node.
type Record struct {
	access.User
	Added   time.Time
	Expires time.Time `json:",omitzero"` // zero means never
	// Certificate is the Fingerprint of the user's certificate. Any other one is refused, whatever name it has.
	Certificate string `json:",omitempty"`
	// Host is the name or IP address in the user's context file. The certificates of all managers include it.
	Host    string   `json:",omitempty"`
	Account *Account `json:",omitempty"`
}

// Account is a local account. The same UID may belong to another person on another node.
type Account struct {
	UID    int
	NodeID string
}

// ResourceName is the name of the resource with the Registry.
const ResourceName = resourceKind + "/all"

const (
	resourceKind = "skep.users"
	// updateAttempts is how often the registry is written while other requests write it too.
	updateAttempts = 10
	// maxSize keeps the registry far below the limit of a Raft entry, in bytes.
	maxSize = 1 << 20
)

// Decode returns the registry in a resource, or an empty one for nil.
func Decode(stored *swarmv1.Resource) (*Registry, error) {
	r := new(Registry)
	if stored == nil {
		return r, nil
	}
	if err := json.Unmarshal(stored.GetPayload().GetValue(), r); err != nil {
		return nil, fmt.Errorf("decode the swarm's users: %w", err)
	}
	return r, nil
}

// Find returns the first record that matches, or nil.
func (r *Registry) Find(matches func(*Record) bool) *Record {
	for i := range r.Users {
		if matches(&r.Users[i]) {
			return &r.Users[i]
		}
	}
	return nil
}

// Remove removes a user, and reports whether it existed.
func (r *Registry) Remove(name string) bool {
	before := len(r.Users)
	r.Users = slices.DeleteFunc(r.Users, func(u Record) bool { return u.Name == name })
	return len(r.Users) < before
}

// IsExpired reports whether the user's credential has expired at the given time.
func (u *Record) IsExpired(now time.Time) bool { return !u.Expires.IsZero() && !now.Before(u.Expires) }

// Load returns the leader's registry.
func Load(ctx context.Context, control swarmv1.ControlClient) (*Registry, error) {
	stored, err := resource.Find(ctx, control, ResourceName)
	if err != nil {
		return nil, err
	}
	return Decode(stored)
}

// Update stores the changes that change makes to the registry, unless it returns an error. It calls change again if
// another request has written the registry meanwhile.
func Update(ctx context.Context, control swarmv1.ControlClient, change func(*Registry) error) error {
	for attempt := 1; ; attempt++ {
		err := updateOnce(ctx, control, change)
		if code := status.Code(err); attempt == updateAttempts || code != codes.Aborted && code != codes.AlreadyExists {
			return err
		}
	}
}

func updateOnce(ctx context.Context, control swarmv1.ControlClient, change func(*Registry) error) error {
	old, err := resource.Find(ctx, control, ResourceName)
	if err != nil {
		return err
	}
	registry, err := Decode(old)
	if err != nil {
		return err
	}
	if err := change(registry); err != nil {
		return err
	}
	value, err := json.Marshal(registry)
	if err != nil {
		return err
	}
	if len(value) > maxSize && len(value) > len(old.GetPayload().GetValue()) {
		return invalid("the users of a swarm and their grants can have %d bytes in all: remove some first", maxSize)
	}
	return resource.Replace(ctx, control, resourceKind, ResourceName, old, value)
}
