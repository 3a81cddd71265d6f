package simulation

import (
	"context"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Services that scale themselves have work for one and a half processors, of which each task is to use a
// half. So they need three replicas.
const (
	work         = 1.5
	autoscale    = "1-5 cpu=50%"
	fullReplicas = 3
)

// load is the processor time that tasks have used.
type load struct {
	view func() *store.View
	mu   sync.Mutex
	used map[string]usage // by task ID; guarded by mu
}

type usage struct {
	at  time.Time
	cpu time.Duration
}

func (l *load) measure(_ context.Context, t *swarmv1.Task) (autoscaler.Usage, error) {
	share := 0
	for other := range l.view().Tasks.ByService(t.GetServiceId()) {
		if tasks.Wanted(other) && other.GetStatus().GetState() == swarmv1.TaskState_RUNNING {
			share++
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u, known := l.used[t.GetId()]
	if known {
		u.cpu += time.Duration(work / float64(max(share, 1)) * float64(time.Since(u.at)))
	}
	u.at = time.Now()
	l.used[t.GetId()] = u
	return autoscaler.Usage{CPU: u.cpu}, nil
}

// scalesItself reports whether a service can always reach the replicas that it needs.
func scalesItself(s *swarmv1.ServiceSpec) bool {
	restart := s.GetTask().GetRestart()
	return s.GetReplicated() != nil && restart.GetCondition() == swarmv1.RestartPolicy_ANY && restart.GetMaxAttempts() == 0 &&
		len(s.GetEndpoint().GetPorts()) == 0 && s.GetTask().GetPlacement() == nil && s.GetTask().GetResources() == nil
}
