package rpc

import "google.golang.org/grpc/metadata"

// Limits of clients that are no nodes of the swarm.
const (
	MaxAnonymousCalls = maxAnonymousCalls
	MaxAnonymousBytes = maxAnonymousBytes
)

// HasRule reports whether a method has a rule.
func HasRule(method string) bool {
	_, ok := rules[method]
	return ok
}

// MethodsWithRules returns the methods that have a rule.
func MethodsWithRules() []string {
	var all []string
	for method := range rules {
		all = append(all, method)
	}
	return all
}

// IdentifyForwarded returns the caller that a server of the swarm "ours" derives from the metadata
// of a call forwarded by manager m1.
func IdentifyForwarded(md metadata.MD) (Caller, error) {
	s := &Server{cfg: ServerConfig{Blocked: func(id string) bool { return id == "removed" }}}
	return s.identifyForwarded(md, Caller{NodeID: "m1", ClusterID: "ours", Role: managerRole}, "ours")
}

// ForwardedMetadata returns the metadata for forwarding a call of c.
func ForwardedMetadata(c Caller) metadata.MD { return forwardedMetadata(c) }
