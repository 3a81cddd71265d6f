package localvolume

import (
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

var engineName = regexp.MustCompile(`^[0-9a-f]{64}$`)

// IsEngineName reports whether a name is like those that engines give to anonymous volumes.
func IsEngineName(name string) bool { return engineName.MatchString(name) }

// AnonymousName returns the name for a new anonymous volume of a task. A service that is created again gets other
// names, and so starts empty, as after docker compose down. Managers check the names of nodes, so this must not change.
func AnonymousName(t *swarmv1.Task, target string) string {
	sum := sha256.Sum256([]byte(t.GetServiceId() + target))
	return fmt.Sprintf("%s.%d-%x", t.GetServiceAnnotations().GetName(), t.GetSlot(), sum[:5])
}

// KeepsAnonymous reports whether the anonymous volumes of a service outlive its tasks. Once it has some, only
// skep.compose=false ends that, because a rollback may return to a version without the label.
func KeepsAnonymous(s *swarmv1.Service) bool {
	spec := s.GetSpec()
	isJob := spec.GetReplicatedJob() != nil || spec.GetGlobalJob() != nil
	hasSome := len(s.GetAnonymousVolumes()) > 0 && spec.GetAnnotations().GetLabels()[skeplabel.Compose] != "false"
	return !isJob && (hasSome || skeplabel.IsCompose(spec.GetAnnotations()))
}

// TaskKeepsAnonymous is KeepsAnonymous for a node, which knows only the task.
func TaskKeepsAnonymous(t *swarmv1.Task) bool {
	isLabeled := skeplabel.IsCompose(t.GetServiceAnnotations()) && t.GetJobIteration() == nil
	return isLabeled || extension.NotesOf(t).Anonymous != ""
}

// AnonymousOf returns TaskNotes.Anonymous for a new task of s. replica is the result of swarmv1.TaskPlace.
func AnonymousOf(s *swarmv1.Service, replica string) (names extension.Tokens) {
	for _, v := range s.GetAnonymousVolumes() {
		if v.GetReplica() == replica && KeepsAnonymous(s) {
			names = names.With(v.GetTarget(), v.GetName())
		}
	}
	return names
}

// IsCovered reports whether a spec mounts something other than a plain anonymous volume at a clean path.
func IsCovered(spec *swarmv1.TaskSpec, target string) bool {
	return slices.ContainsFunc(spec.GetContainer().GetMounts(), func(m *swarmv1.Mount) bool {
		isPlainVolume := m.GetType() == swarmv1.Mount_VOLUME && m.GetVolumeOptions().GetDriverConfig() == nil
		return path.Clean(m.GetTarget()) == target && (!isPlainVolume || m.GetSource() != "")
	})
}

// WithAnonymous returns the mounts of a task's spec, and a named one for each anonymous volume in its notes.
func WithAnonymous(t *swarmv1.Task) []*swarmv1.Mount {
	all := slices.Clip(t.GetSpec().GetContainer().GetMounts())
	for _, m := range anonymousMounts(nil, t.GetSpec(), extension.NotesOf(t).Anonymous) {
		all = append(all, &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: m.Name, Target: m.Target})
	}
	return all
}

func anonymousMounts(s *swarmv1.Service, spec *swarmv1.TaskSpec, names extension.Tokens) (all []Mount) {
	for target, name := range names.All {
		if !IsCovered(spec, target) {
			all = append(all, Mount{
				Name: name, Target: target, Writes: true, Exclusive: true, PerSlot: true,
				Bound: !isGlobal(s), NeedsHome: !isGlobal(s),
			})
		}
	}
	return all
}
