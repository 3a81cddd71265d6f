package history

import (
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Up to 0.5.0, skep deploy has stored a plain depends_on only in the order of a release. This file reads that order for
// the services that have not got skeplabel.DependsOnLabel since.

// AddDependencies adds the dependencies that only the release has to the labels of one of its services.
func (r Release) AddDependencies(service string, labels map[string]string) {
	for _, s := range r.Services {
		if s.Spec.Name == service {
			addOrder(labels, s.Spec.Labels, s.After)
		}
	}
}

// AddDependencies is like [Release.AddDependencies], for the last deploy that has succeeded.
func (all Records) AddDependencies(service string, labels map[string]string) {
	i := slices.IndexFunc(all, func(r *Record) bool { return r.Outcome == OK })
	if i < 0 {
		return
	}
	for _, s := range all[i].Services {
		if recorded := s.Spec.GetAnnotations(); recorded.GetName() == service {
			addOrder(labels, recorded.GetLabels(), s.After)
		}
	}
}

func addOrder(labels, recorded map[string]string, after []string) {
	if labels[skeplabel.DependsOnLabel] != "" || recorded[skeplabel.DependsOnLabel] != "" {
		return
	}
	for _, name := range after {
		if short, isOwn := strings.CutPrefix(name, labels[swarmv1.LabelStack]+"_"); isOwn {
			skeplabel.AddDependency(labels, short)
		}
	}
}
