package tasks

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// UpToDate reports whether a task matches its service's current spec.
//
// It compares the effects of specs, not how they are written: clients write lists in random order
// and may fill in defaults, and that must not restart any task. Once a task is prepared, the
// options for pulling its image and its placement constraints are ignored: whether the task may
// stay on its node is checked elsewhere, with that node.
func UpToDate(s *swarmv1.Service, t *swarmv1.Task) bool {
	if HasOtherPorts(s, t) {
		return false
	}
	if HasVersion(t, s.GetSpecVersion()) {
		return true
	}
	if s.GetSpec().GetAnnotations().GetLabels()[skeplabel.Run] != t.GetServiceAnnotations().GetLabels()[skeplabel.Run] {
		return false
	}
	if !skeplabel.SamePublish(s.GetSpec().GetAnnotations(), t.GetServiceAnnotations()) {
		return false
	}
	if !hasResolvedImage(t.GetSpec(), s.GetSpec().GetTask()) {
		return false
	}
	wanted, has := canonicalTask(s.GetSpec().GetTask(), IsJob(s)), canonicalTask(t.GetSpec(), IsJob(s))
	if Prepared(t) {
		forgetPreparation(wanted)
		forgetPreparation(has)
	}
	return equal(wanted.ProtoReflect(), has.ProtoReflect()) && sameEndpoint(s.GetSpec().GetEndpoint(), t.GetEndpoint())
}

// HasVersion reports whether a task is of a version of its service, with the configs and secrets as they were then.
func HasVersion(t *swarmv1.Task, v *swarmv1.Version) bool {
	return t.GetSpecVersion() != nil && t.GetSpecVersion().GetIndex() == v.GetIndex() && !extension.NotesOf(t).NewContent
}

// hasResolvedImage reports whether a spec has the image that the name in the wanted one was resolved to. It
// returns true if that name was not resolved.
func hasResolvedImage(has, wanted *swarmv1.TaskSpec) bool {
	want := extension.ResolvedImage(wanted.GetContainer())
	if want.GetLate() && extension.AwaitsImage(has.GetContainer()) {
		return true // if such a task runs, its status says that it has a local image
	}
	return want == nil || extension.SameImage(extension.ResolvedImage(has.GetContainer()), want)
}

// ReplacesTasks reports whether an update replaces running tasks, whatever image its name means. It ignores
// networks, because a spec that is not stored yet may have their names instead of their IDs.
func ReplacesTasks(old, spec *swarmv1.ServiceSpec) bool {
	job := spec.GetReplicatedJob() != nil || spec.GetGlobalJob() != nil
	a, b := canonicalTask(old.GetTask(), job), canonicalTask(spec.GetTask(), job)
	for _, task := range []*swarmv1.TaskSpec{a, b} {
		if task != nil {
			forgetPreparation(task)
			task.Networks = nil
		}
	}
	return !equal(a.ProtoReflect(), b.ProtoReflect()) ||
		!equal(canonicalEndpoint(old.GetEndpoint()).ProtoReflect(), canonicalEndpoint(spec.GetEndpoint()).ProtoReflect()) ||
		!skeplabel.SamePublish(old.GetAnnotations(), spec.GetAnnotations()) ||
		old.GetAnnotations().GetLabels()[skeplabel.Run] != spec.GetAnnotations().GetLabels()[skeplabel.Run]
}

// forgetPreparation removes the fields that matter only until a task is prepared.
func forgetPreparation(spec *swarmv1.TaskSpec) {
	if c := spec.GetContainer(); c != nil {
		c.PullOptions = nil
	}
	if spec.GetPlacement() != nil {
		spec.Placement.Constraints = nil
	}
}

// sameEndpoint reports whether a task has the wanted endpoint. Clients may write back the ports
// that they have read, which may include ports chosen by the swarm.
func sameEndpoint(wanted *swarmv1.EndpointSpec, has *swarmv1.Endpoint) bool {
	want := canonicalEndpoint(wanted).ProtoReflect()
	return equal(want, canonicalEndpoint(has.GetSpec()).ProtoReflect()) ||
		len(has.GetPorts()) > 0 && equal(want, canonicalEndpoint(&swarmv1.EndpointSpec{Mode: has.GetSpec().GetMode(), Ports: has.GetPorts()}).ProtoReflect())
}

// SameSpec reports whether two specs of a service have the same effect, apart from the login with
// which images are pulled.
func SameSpec(a, b *swarmv1.ServiceSpec) bool {
	if !hasResolvedImage(a.GetTask(), b.GetTask()) || !hasResolvedImage(b.GetTask(), a.GetTask()) {
		return false
	}
	a, b = Canonical(a), Canonical(b)
	for _, spec := range []*swarmv1.ServiceSpec{a, b} {
		if c := spec.GetTask().GetContainer(); c != nil {
			c.PullOptions = nil
		}
	}
	return equal(a.ProtoReflect(), b.ProtoReflect())
}

// SameRun reports whether a job that has run with one spec need not run again with the other: the
// specs differ at most in annotations that tasks do not see.
func SameRun(a, b *swarmv1.ServiceSpec) bool {
	if a.GetAnnotations().GetLabels()[skeplabel.Run] != b.GetAnnotations().GetLabels()[skeplabel.Run] {
		return false
	}
	if !skeplabel.SamePublish(a.GetAnnotations(), b.GetAnnotations()) {
		return false
	}
	a, b = swarmv1.Shallow(a), swarmv1.Shallow(b)
	a.Annotations, b.Annotations = nil, nil
	return SameSpec(a, b)
}

// equal compares messages. A missing message equals an empty one, except in a oneof and for
// well-known types such as durations, where presence matters.
func equal(a, b protoreflect.Message) bool {
	same := true
	compare := func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		same = equalField(f, a, b)
		return same
	}
	a.Range(compare)
	if same {
		b.Range(compare)
	}
	return same && string(a.GetUnknown()) == string(b.GetUnknown())
}

func equalField(f protoreflect.FieldDescriptor, a, b protoreflect.Message) bool {
	switch {
	case f.ContainingOneof() != nil && a.Has(f) != b.Has(f):
		return false
	case f.IsList() && f.Message() != nil:
		left, right := a.Get(f).List(), b.Get(f).List()
		if left.Len() != right.Len() {
			return false
		}
		for i := range left.Len() {
			if !equal(left.Get(i).Message(), right.Get(i).Message()) {
				return false
			}
		}
		return true
	case f.IsList(), f.IsMap(), f.Message() == nil:
		return a.Get(f).Equal(b.Get(f))
	case strings.HasPrefix(string(f.Message().FullName()), "google.protobuf."):
		return a.Has(f) == b.Has(f) && a.Get(f).Equal(b.Get(f))
	}
	return equal(a.Get(f).Message(), b.Get(f).Message())
}

// RolledBack reports whether the current version of s is the result of a rollback, which may be incomplete.
func RolledBack(s *swarmv1.Service) bool {
	switch s.GetUpdateStatus().GetState() {
	case swarmv1.UpdateStatus_ROLLBACK_STARTED, swarmv1.UpdateStatus_ROLLBACK_PAUSED,
		swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		return true
	}
	return false
}
