package extension

import (
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ResolvedImage returns the image that the name in a spec meant when the spec was stored, or nil if the name
// was not resolved. A record for another name is void: gRPC clients send back fields that they do not know.
func ResolvedImage(c *swarmv1.ContainerSpec) *swarmv1.ResolvedImage {
	r := c.GetPullOptions().GetResolved()
	if r == nil || c.GetImage() != r.GetName() && c.GetImage() != NameWithDigest(r) {
		return nil
	}
	return r
}

// NameWithDigest returns the name under which a registry has exactly this image, or "" if none has it.
func NameWithDigest(r *swarmv1.ResolvedImage) string {
	if r.GetDigest() == "" {
		return ""
	}
	return r.GetName() + "@" + r.GetDigest()
}

// SameImage reports whether two records mean the same image.
func SameImage(a, b *swarmv1.ResolvedImage) bool {
	if a.GetDigest() != "" && a.GetDigest() == b.GetDigest() {
		return true
	}
	// In containerd's store, the ID is the digest.
	inB := func(id string) bool { return id != "" && (id == b.GetDigest() || slices.Contains(b.GetIds(), id)) }
	return inB(a.GetDigest()) || slices.ContainsFunc(a.GetIds(), inB)
}

const prefixImageNotice = "uses a local image in place of "

// LocalImageNotice returns the error of a task that runs, but not with the image that its registry has now.
func LocalImageNotice(why string) string { return prefixImageNotice + "the registry's: " + why }

// OwnImageNotice returns the error of a task that runs with its node's own image of the service's name.
func OwnImageNotice() string {
	return prefixImageNotice + "the service's, which has no variant for this node's platform"
}

// ImageNoticeOf returns the notice about its image that a task's status has, or "".
func ImageNoticeOf(s *swarmv1.TaskStatus) string {
	if IsImageNotice(s.GetErr()) {
		return s.GetErr()
	}
	return ""
}

// IsImageNotice reports whether the error of a task is only a notice about its image.
func IsImageNotice(message string) bool { return strings.HasPrefix(message, prefixImageNotice) }

// LoginRefusedError adds the remedy to the error of a registry that has refused a login.
func LoginRefusedError(err error, service string) error {
	return fmt.Errorf("%w; if the image needs a login, run docker login and then docker service update "+
		"--with-registry-auth %s, or give skep daemon a credential helper with --registry-config", err, service)
}
