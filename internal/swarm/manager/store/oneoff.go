package store

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// OneOffPrefix returns the start of the names of a service's one-offs. It leaves room for 8 bytes in a DNS name.
func OneOffPrefix(service string) string { return service[:min(len(service), 50)] + "-run-" }

// OneOffsOf returns the jobs that skep run has derived from the service with a name.
func (t Services) OneOffsOf(service string) (all []*swarmv1.Service) {
	for s := range t.NamePrefix(OneOffPrefix(service)) {
		if skeplabel.OneOffOf(s.GetSpec().GetAnnotations()) == service {
			all = append(all, s)
		}
	}
	return all
}
