package rpc

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Caller is the authenticated origin of a call.
type Caller struct {
	NodeID    string
	ClusterID string
	Role      swarmv1.NodeRole
	// Certificate identifies the certificate that the caller presented. It is empty for local
	// callers, and if Docker's manager has forwarded the call.
	Certificate ca.Fingerprint
	// Addr is the caller's host:port, preserved when the call is forwarded. It is empty for callers
	// on this machine.
	Addr string
	// Local callers use this manager's control socket and have this manager's identity.
	Local bool
	// Anonymous callers presented no certificate. Only Addr and ForwardedBy may be set then.
	Anonymous bool
	// ForwardedBy is the ID of the manager that forwarded the call, if any.
	ForwardedBy string
}

type callerKey struct{}

// CallerFrom returns the caller of the call that ctx belongs to, or an anonymous one.
func CallerFrom(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c
	}
	return Caller{Anonymous: true}
}

// WithCaller returns a copy of ctx that carries c. It is called by this package's servers and by
// tests of services.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}
