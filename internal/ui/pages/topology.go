package pages

import (
	"cmp"
	"slices"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

// Above either limit, the topology shows a count for each node instead of a mark for each task.
const (
	manyNodes = 60
	manyMarks = 3000
)

// topology shows how the load is spread over nodes.
type topology struct {
	One, Many string // what runs on nodes: task and tasks, or container and containers
	Tiles     []tile // of few nodes
	Cells     []cell // of many nodes
	Spread    spread
}

// tile is a node with all that runs on it.
type tile struct {
	*model.Node
	State           state
	Marks           []mark
	Running, Failed int
}

// Badge returns the node's state, or its availability if it is ready but paused or drained.
func (t tile) Badge() state {
	if t.Health() == model.Healthy && !t.Schedulable() {
		return state{model.Inactive, t.Availability}
	}
	return t.State
}

// mark is a task, or a container where there is no swarm.
type mark struct {
	Name, Address string
	State         state
}

// cell is a node among many.
type cell struct {
	ID, Name        string
	State           state
	Running, Failed int
	Level           int // 0 to 8: what runs, relative to the node with the most
}

// spread summarizes the task counts of schedulable nodes.
type spread struct {
	Least, Most int
	Uneven      bool
	Low, High   []cell // nodes with the fewest and most tasks
}

func topologyOf(v *model.View, now time.Time) topology {
	t := topology{One: "task", Many: "tasks"}
	containers := containersByNode(v)
	if containers != nil {
		t.One, t.Many = "container", "containers"
	}
	all, marks := make([]tile, 0, len(v.Nodes)), 0
	for _, n := range v.Nodes {
		next := tile{Node: n, State: nodeState(n)}
		if containers != nil {
			next.addContainers(containers[n.Name])
		} else {
			next.addTasks(now)
		}
		marks += len(next.Marks)
		all = append(all, next)
	}
	cells := cellsOf(all)
	if v.User.SeesAll() { // a few stacks say nothing about the load of nodes
		t.Spread = spreadOf(all, cells)
	}
	if len(all) > manyNodes || marks > manyMarks {
		t.Cells = cells
	} else {
		t.Tiles = all
	}
	return t
}

// containersByNode returns the containers by the name of their node if there is no swarm, and nil if there is.
func containersByNode(v *model.View) map[string][]*model.Container {
	if v.Kind == model.Swarm {
		return nil
	}
	all := make(map[string][]*model.Container)
	for _, c := range v.Containers {
		node := c.Node
		if node == "" && len(v.Nodes) == 1 {
			node = v.Nodes[0].Name
		}
		all[node] = append(all[node], c)
	}
	return all
}

// addTasks adds the tasks that run or shall run, and those that have failed lately.
func (t *tile) addTasks(now time.Time) {
	for _, task := range t.Tasks {
		failedLately := task.Failed() && recently(task.Since, now)
		if !task.Lost() && (task.Running() || task.Active()) || failedLately {
			t.add(mark{task.Name, "/tasks/" + task.ID, taskState(task)})
		}
	}
	t.sort()
}

// addContainers adds the containers that have not ended.
func (t *tile) addContainers(all []*model.Container) {
	for _, c := range all {
		if c.Health() != model.Inactive && c.State != "created" && !c.Lost {
			t.add(mark{c.Name, "/containers/" + c.ID, state{c.Health(), c.State}})
		}
	}
	t.sort()
}

func (t *tile) add(m mark) {
	t.Marks = append(t.Marks, m)
	switch m.State.Health {
	case model.Healthy:
		t.Running++
	case model.Failed:
		t.Failed++
	}
}

// sort puts running tasks first, so that nodes can be compared like bars of a chart.
func (t *tile) sort() {
	slices.SortStableFunc(t.Marks, func(a, b mark) int {
		return cmp.Or(cmp.Compare(a.State.Health, b.State.Health), cmp.Compare(a.Name, b.Name))
	})
}

func cellsOf(nodes []tile) []cell {
	out, most := make([]cell, 0, len(nodes)), 1
	for _, n := range nodes {
		c := cell{ID: n.ID, Name: n.Name, State: n.Badge(), Running: n.Running, Failed: n.Failed}
		most = max(most, c.Running)
		out = append(out, c)
	}
	for i := range out {
		out[i].Level = (out[i].Running*8 + most - 1) / most
	}
	return out
}

// spreadOf compares the nodes that may run tasks.
func spreadOf(nodes []tile, cells []cell) (s spread) {
	var usable []cell
	for i, n := range nodes {
		if n.Schedulable() {
			usable = append(usable, cells[i])
		}
	}
	if len(usable) < 2 {
		return spread{}
	}
	slices.SortStableFunc(usable, func(a, b cell) int { return cmp.Compare(a.Running, b.Running) })
	s.Least, s.Most = usable[0].Running, usable[len(usable)-1].Running
	s.Uneven = s.Most > 3 && s.Most > 2*max(s.Least, 1)
	few := min(3, len(usable)/2)
	s.Low, s.High = usable[:few], slices.Clone(usable[len(usable)-few:])
	slices.Reverse(s.High)
	return s
}
