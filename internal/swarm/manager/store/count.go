package store

import (
	"hash/maphash"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store/ptree"
)

// TaskCounts are the numbers of a service's tasks that were not asked to stop.
type TaskCounts struct{ Running, Complete, Other uint64 }

// Count returns the counts of a service, in a time that does not depend on the number of its tasks.
// iteration is the run of a job, and 0 for other services.
func (t Tasks) Count(serviceID string, iteration uint64) TaskCounts {
	return TaskCounts{
		Running:  t.count(taskClass(serviceID, iteration, swarmv1.TaskState_RUNNING)),
		Complete: t.count(taskClass(serviceID, iteration, swarmv1.TaskState_COMPLETE)),
		Other:    t.count(taskClass(serviceID, iteration, swarmv1.TaskState_NEW)),
	}
}

func classOfTask(t *swarmv1.Task) (class key, counted bool) {
	return taskClass(t.GetServiceId(), t.GetJobIteration().GetIndex(), t.GetStatus().GetState()),
		t.GetDesiredState() <= swarmv1.TaskState_COMPLETE
}

func taskClass(serviceID string, iteration uint64, state swarmv1.TaskState) key {
	if state != swarmv1.TaskState_RUNNING && state != swarmv1.TaskState_COMPLETE {
		state = swarmv1.TaskState_NEW
	}
	return key{text: serviceID, number: iteration<<16 | uint64(state)}
}

// count returns the number of objects in a class.
func (t *table[T]) count(class key) uint64 {
	found, _ := t.counts.Find(ptree.Item{Head: maphash.Comparable(t.schema.seed, class)}, byHead)
	return found.Value
}

// recount adds delta to the count of o's class.
func (t *table[T]) recount(o T, delta int) {
	if t.schema.class == nil {
		return
	}
	class, counted := t.schema.class(o)
	if !counted {
		return
	}
	item := ptree.Item{Head: maphash.Comparable(t.schema.seed, class), Value: t.count(class) + uint64(delta)}
	if item.Value == 0 {
		t.counts.Delete(t.editor.edit, item, byHead)
	} else {
		t.counts.Insert(t.editor.edit, item, byHead)
	}
}

// byHead is the order of a set that is used as a map from Head to Value. Classes are told apart by
// their hash alone: it has 64 bits and a random seed.
func byHead(uint64) int { return 0 }
