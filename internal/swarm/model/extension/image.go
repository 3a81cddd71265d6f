package extension

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ResolvedImage returns the image that the name in a spec means, or nil if the name was not resolved.
func ResolvedImage(c *swarmv1.ContainerSpec) *swarmv1.ResolvedImage {
	if AwaitsImage(c) {
		return nil
	}
	return ImageRecord(c)
}

// IsUnpublished reports whether the image of a spec is known to be in no registry, so that only nodes have it.
func IsUnpublished(c *swarmv1.ContainerSpec) bool {
	image := ResolvedImage(c)
	return image != nil && image.GetDigest() == ""
}

// AwaitsImage reports whether the name in a spec could not be resolved when the spec was stored, and is to be
// resolved when the first task gets an image.
func AwaitsImage(c *swarmv1.ContainerSpec) bool {
	r := ImageRecord(c)
	return r != nil && r.GetDigest() == "" && len(r.GetIds()) == 0
}

// ImageRecord returns what is stored about the name in a spec, or nil. A record for another name is void: gRPC
// clients send back fields that they do not know.
func ImageRecord(c *swarmv1.ContainerSpec) *swarmv1.ResolvedImage {
	r := c.GetPullOptions().GetResolved()
	if r == nil || c.GetImage() != r.GetName() && c.GetImage() != NameWithDigest(r) {
		return nil
	}
	return r
}

// WithImageRecord returns a copy of a container task's spec with another record about its image, or none.
func WithImageRecord(spec *swarmv1.TaskSpec, r *swarmv1.ResolvedImage) *swarmv1.TaskSpec {
	c := swarmv1.Shallow(spec.GetContainer())
	c.PullOptions = &swarmv1.ContainerSpec_PullOptions{RegistryAuth: c.GetPullOptions().GetRegistryAuth()}
	if r != nil {
		c.PullOptions.Resolved = swarmv1.Shallow(r)
		c.PullOptions.Resolved.Name = c.GetImage()
	}
	spec = swarmv1.Shallow(spec)
	spec.Runtime = &swarmv1.TaskSpec_Container{Container: c}
	return spec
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

// LoginRefusedError adds the remedy to the error of a registry that has refused a login.
func LoginRefusedError(err error, service string) error {
	return fmt.Errorf("%w; if the image needs a login, run docker login and then docker service update "+
		"--with-registry-auth %s, or deploy with that flag, or give skep daemon a credential helper with "+
		"--registry-config", err, service)
}

// ImageToCopy returns the name and the IDs by which managers find the image of a container on other nodes.
func ImageToCopy(spec *swarmv1.ContainerSpec) (name string, ids []string) {
	resolved := ResolvedImage(spec)
	if resolved != nil && len(resolved.GetIds()) == 0 {
		return NameWithDigest(resolved), nil
	}
	return spec.GetImage(), resolved.GetIds()
}
