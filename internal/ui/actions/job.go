package actions

import (
	"context"
	"net/url"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// runJob starts a run as docker service update --force does.
func runJob(ctx context.Context, t *target) (*plan, error) {
	p, s, err := t.editPlan(ctx, "")
	if err != nil {
		return nil, err
	}
	p.Title, p.Button = "Run "+s.Spec.Name+" now", "Run"
	if !isJob(&s.Spec) {
		p.Refused = s.Spec.Name + " is not a job: its tasks run all the time. Restart it instead."
		return p, nil
	}
	if s.JobStatus != nil { // the clock starts a run without a change of the spec
		p.State = fingerprint([]any{s.Spec, s.JobStatus.JobIteration})
	}
	changes := edits{"TaskTemplate.ForceUpdate": s.Spec.TaskTemplate.ForceUpdate + 1}
	switch job := s.Spec.Mode.ReplicatedJob; {
	case job == nil:
		p.Effects = []string{"A task runs on each node that accepts it."}
	case isManual(&s.Spec):
		p.Effects = []string{"1 task runs. For that, the job is scaled from 0 to 1."}
		changes["Mode.ReplicatedJob.TotalCompletions"] = 1
		if job.MaxConcurrent != nil && *job.MaxConcurrent == 0 {
			changes["Mode.ReplicatedJob.MaxConcurrent"] = 1
		}
	default:
		n := int(*replicasOf(&s.Spec))
		p.Effects = []string{words.Count(n, "task") + choose(n, " runs.", " run.")}
	}
	if hasSchedule(t.view, &s.Spec) {
		p.Effects = append(p.Effects, "Its schedule stays: "+s.Spec.Labels[skeplabel.Schedule])
	}
	if n := activeTasks(t.view, s.ID); n > 0 {
		tasks := words.Count(n, "task") + choose(n, " is", " are")
		p.Warn = []string{"The present run has not ended: its " + tasks + " stopped."}
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) { return t.edit(ctx, s, changes) }
	return p, nil
}
