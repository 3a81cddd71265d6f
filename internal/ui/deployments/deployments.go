// Package deployments plans pasted Compose files as skep deploy does, and rollbacks as skep rollback does. It carries
// the plans out in the background.
//
// A [Runner] keeps nothing of a plan that was only shown: the browser sends the text again, with the plan's digest.
// It keeps the specs and secrets of a deployment until that ends, and its Compose file for as long as it is listed.
package deployments

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
)

const (
	// timeout limits the wait for the services, as in skep deploy.
	timeout = 10 * time.Minute
	// maxPlanning is how many plans are made at a time. Further requests wait.
	maxPlanning = 2
	// maxRunning is how many deployments run at a time. Further ones are refused.
	maxRunning = 4
	// maxKept is how many deployments are listed. The oldest one that has ended makes room.
	maxKept = 20
	// maxLines is how many lines of progress a deployment keeps, and maxLine how many bytes of each.
	maxLines = 500
	maxLine  = 2000
)

// Request is what a user wants to deploy.
type Request struct {
	composefile.Pasted
	Prune, Rollback bool // as in [deploy.Config]
}

// Prepared is a plan that [Runner.Start] can carry out, once.
type Prepared struct {
	Plan   *plan.Plan
	Digest string   // see [plan.Plan.Digest]
	Unset  []string // variables without a value

	form   Request // see Status.Form
	apply  func(context.Context) error
	output *output
}

// Status is a snapshot of a deployment.
type Status struct {
	ID, Stack      string
	Restores       int       // the number of the deploy that a rollback goes back to, or 0
	Started, Ended time.Time // Ended is zero while it runs
	Lines          []string  // of progress, the oldest first
	Dropped        int       // number of lines before those
	Problem        string    // why it has failed; "" if it runs or has succeeded
	Stopped        bool      // by the user
	// Form is the request without its variables and its folder, which may have secrets. It is zero for a rollback.
	Form Request
}

// Running reports whether the deployment has not ended.
func (s Status) Running() bool { return s.Ended.IsZero() }

// Runner owns the deployments of a server.
type Runner struct {
	api      *skepclient.Client
	planning chan struct{} // has an element for each plan that is being made
	changed  wake.Broadcast
	workers  sync.WaitGroup

	mu        sync.Mutex    // guards the fields below, and those of each deployment
	all       []*deployment // the newest first
	closed    bool
	histories map[string]cachedHistory // by stack
}

type deployment struct {
	Status
	cancel context.CancelFunc
}

// New returns a Runner that deploys through api.
func New(api *skepclient.Client) *Runner {
	return &Runner{api: api, planning: make(chan struct{}, maxPlanning), histories: map[string]cachedHistory{}}
}

// Run blocks until ctx is done. Then it interrupts all deployments, and waits for them.
func (r *Runner) Run(ctx context.Context) error {
	<-ctx.Done()
	r.mu.Lock()
	r.closed = true
	for _, d := range r.all {
		d.cancel()
	}
	r.mu.Unlock()
	r.workers.Wait()
	return nil
}

// Prepare returns the plan for a request, and changes nothing. Its error has a line for each refusal.
func (r *Runner) Prepare(ctx context.Context, request Request) (*Prepared, error) {
	var unset []string
	p, err := r.prepare(ctx, func(config deploy.Config) (*deploy.Deployment, error) {
		project, err := composefile.LoadPasted(ctx, request.Pasted)
		if err != nil {
			return nil, err
		}
		config.Prune, config.Rollback, unset = request.Prune, request.Rollback, project.Unset
		return deploy.Prepare(ctx, config, project)
	})
	if err != nil && len(unset) > 0 {
		return nil, fmt.Errorf("%w\nthese variables are not set: %s", err, strings.Join(unset, ", "))
	} else if err != nil {
		return nil, err
	}
	p.Unset = unset
	p.form = request
	p.form.Variables = ""
	p.form.Folder = composefile.Folder{}
	return p, nil
}

// PrepareRollback is like Prepare, for the return of a stack to the deploy with a number.
func (r *Runner) PrepareRollback(ctx context.Context, stack string, number int) (*Prepared, error) {
	return r.prepare(ctx, func(config deploy.Config) (*deploy.Deployment, error) {
		return deploy.PrepareRollback(ctx, config, stack, number)
	})
}

// prepare calls makePlan as soon as fewer than maxPlanning plans are being made.
func (r *Runner) prepare(ctx context.Context, makePlan func(deploy.Config) (*deploy.Deployment, error)) (*Prepared, error) {
	select {
	case r.planning <- struct{}{}:
		defer func() { <-r.planning }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	out := &output{runner: r}
	// It has no Login and no Build, which would use this machine's files.
	d, err := makePlan(deploy.Config{API: r.api, Timeout: timeout, Progress: out})
	if err != nil {
		return nil, err
	}
	digest, err := d.Plan.Digest()
	return &Prepared{Plan: d.Plan, Digest: digest, apply: d.Apply, output: out}, err
}

// Start begins a deployment, and returns its ID. It runs until it ends, Stop is called, or Run returns.
func (r *Runner) Start(p *Prepared) (id string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.admit(p.Plan.Stack); err != nil {
		return "", err
	}
	ctx, cancel := context.WithCancel(context.Background())
	d := &deployment{Status{ID: strings.ToLower(rand.Text()[:12]), Stack: p.Plan.Stack, Started: time.Now()}, cancel}
	d.Restores, p.output.deployment = p.Plan.Restores, d
	d.Form = p.form
	r.all = slices.Insert(r.all, 0, d)
	for i := len(r.all) - 1; len(r.all) > maxKept; i-- {
		if !r.all[i].Running() {
			r.all = slices.Delete(r.all, i, i+1)
		}
	}
	r.workers.Go(func() {
		defer cancel()
		r.finish(d, p.apply(ctx))
	})
	r.changed.Notify()
	return d.ID, nil
}

func (r *Runner) admit(stack string) error {
	running := 0
	for _, d := range r.all {
		if !d.Running() {
			continue
		}
		if running++; d.Stack == stack {
			return errdefs.ErrConflict.WithMessage(stack + " is being deployed: wait for that deployment, or stop it")
		}
	}
	switch {
	case r.closed:
		return errdefs.ErrUnavailable.WithMessage("skep ui is ending")
	case running >= maxRunning:
		return errdefs.ErrConflict.WithMessage(fmt.Sprintf("%d deployments are running: wait for one of them", running))
	}
	return nil
}

func (r *Runner) finish(d *deployment, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.histories, d.Stack)
	d.Ended, d.Stopped = time.Now(), d.Stopped && err != nil
	if err != nil {
		d.Problem = words.Shorten(err.Error(), 10*maxLine)
	}
	r.changed.Notify()
}

// Stop interrupts a deployment if it runs. The swarm keeps the changes that it has got.
func (r *Runner) Stop(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.all {
		if d.ID == id && d.Running() {
			d.Stopped = true
			d.cancel()
		}
	}
}

// List returns the deployments, the newest first. A nil Runner has none.
func (r *Runner) List() (all []Status) {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.all {
		all = append(all, d.Status) // lines are only appended, so they can be shared
	}
	return all
}

// Changed returns a channel that is closed when List has another result. It is nil for a nil Runner.
func (r *Runner) Changed() <-chan struct{} {
	if r == nil {
		return nil
	}
	return r.changed.Next()
}

// output records the progress of a deployment, which writes whole lines.
type output struct {
	runner     *Runner
	deployment *deployment // set by Start, before the first Write
}

func (o *output) Write(line []byte) (int, error) {
	o.runner.mu.Lock()
	defer o.runner.mu.Unlock()
	d := o.deployment
	d.Lines = append(d.Lines, words.Shorten(strings.TrimSuffix(string(line), "\n"), maxLine))
	if len(d.Lines) > maxLines {
		d.Lines = d.Lines[1:]
		d.Dropped++
	}
	o.runner.changed.Notify()
	return len(line), nil
}
