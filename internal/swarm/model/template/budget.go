package template

import (
	"errors"
	"fmt"
)

// ErrTooExpensive is the error of a template that uses up a budget.
var ErrTooExpensive = errors.New("the templates of the service need too much time or memory")

// cost is an amount of work. It is counted and not measured, so that all managers and nodes get the same result.
type cost struct {
	steps int // one for each node of a template that is executed
	bytes int // of templates, their output and their intermediate results
}

// The steps that are charged besides those for nodes.
const (
	compileSteps = 25
	bodySteps    = 4  // each run of the body of a loop or template
	nestingSteps = 50 // range and template: an error takes quadratic time to unwind them
	// labelBytesPerStep converts the size of a service's labels into steps.
	labelBytesPerStep = 256
)

// Budget runs templates for one task, and limits their total cost. Once it is used up, all further templates fail at
// once. It is not safe for concurrent use.
type Budget struct {
	data        Context
	subject     string // names the templates that share the limit
	limit, used cost
	labels      cost // of one pass over the service's labels
}

// NameBudget returns the budget for a task's hostname and the names of its volumes. It is the smallest one, because
// the leader runs these templates each time it looks at a task.
func NameBudget(data Context) *Budget {
	return newBudget(data, "its hostname and names of volumes", cost{steps: 2000, bytes: 8 << 10})
}

// SpecBudget returns the budget for the other templates of a task's spec.
func SpecBudget(data Context) *Budget {
	return newBudget(data, "its environment and mounts", cost{steps: 20_000, bytes: 512 << 10})
}

// PayloadBudget returns the budget for a task's secrets and configs. Only its node runs these.
func PayloadBudget(data Context) *Budget {
	return newBudget(data, "its secrets and configs", cost{steps: 500_000, bytes: 32 << 20})
}

// newBudget charges for the labels in advance. That limits the work of a single step, which can compare or print them.
func newBudget(data Context, subject string, limit cost) *Budget {
	labels := cost{steps: len(data.Service.Labels)}
	if labels.steps <= limit.steps {
		for key, value := range data.Service.Labels {
			labels.bytes += len(key) + len(value)
		}
	}
	labels.steps += labels.bytes / labelBytesPerStep
	return &Budget{data: data, subject: subject, limit: limit, labels: labels, used: cost{steps: labels.steps}}
}

// take charges a cost. It returns ErrTooExpensive if the budget is used up then.
func (b *Budget) take(c cost) error {
	if b.isUsedUp() {
		return ErrTooExpensive
	}
	b.used.steps += c.steps
	b.used.bytes += c.bytes
	if b.isUsedUp() {
		return ErrTooExpensive
	}
	return nil
}

func (b *Budget) isUsedUp() bool { return b.used.steps > b.limit.steps || b.used.bytes > b.limit.bytes }

// explain adds the limit to the error of a template that has used up the budget.
func (b *Budget) explain(err error) error {
	if !b.isUsedUp() {
		return err
	}
	return fmt.Errorf("%w: together, those in %s may take %d steps and %d KiB; use fewer or simpler ones",
		ErrTooExpensive, b.subject, b.limit.steps, b.limit.bytes>>10)
}
