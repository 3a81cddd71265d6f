package usage

import "github.com/docker/go-units"

// Current has the use of subjects in the last round.
type Current map[Subject]Use

// Use is what the containers of a subject use.
type Use struct{ CPUs, Memory Figure }

// Figure is an amount of processors or bytes. The zero value means unknown.
type Figure struct {
	Value float64
	Text  string // begins with ≥ if some containers were not measured
}

// Cluster returns the use of all containers.
func (c Current) Cluster() Use { return c[wholeCluster] }

// Stack returns the use of a stack.
func (c Current) Stack(name string) Use { return c[Subject{Stack, name}] }

// Node returns the use of a node.
func (c Current) Node(id string) Use { return c[Subject{Node, id}] }

// Current returns the use of the cluster, its stacks and its nodes. It is empty for a nil Sampler, before the first
// round, and with more than MaxContainers.
func (s *Sampler) Current() Current {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.inventory == nil || s.last.subjects != nil {
		return nil
	}
	all := Current{}
	for subject := range s.last.inventory.exists {
		if subject.Kind == Container || subject.Kind == Service {
			continue
		}
		last := point{containers: len(s.last.inventory.members[subject])}
		if points := s.series[subject]; len(points) > 0 && points[len(points)-1].to.Equal(s.last.ended) {
			last = points[len(points)-1]
		}
		all[subject] = Use{last.cpus.figure(last.containers, formatCPUs), last.memory.figure(last.containers, units.BytesSize)}
	}
	return all
}

func (a amount) figure(containers int, format func(float64) string) Figure {
	switch a.measured {
	case containers:
		return Figure{a.used, format(a.used)}
	case 0:
		return Figure{}
	}
	return Figure{a.used, "≥ " + format(a.used)}
}
