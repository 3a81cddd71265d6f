// Package loop drives both parts of a takeover: it reads the swarm, plans, carries out the plan's
// steps, and reads again. It keeps no progress of its own, so it can be interrupted at any point.
package loop

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/backoff"
)

// Step is a change to the swarm, or a reason to wait.
type Step struct {
	// Before and After are reported before Do and after its success; either may be empty.
	Before, After string
	// Do makes the change, and must be safe to repeat. It is nil for a step that only waits.
	Do func(context.Context) error
}

// Wait returns a plan that changes nothing and reports why.
func Wait(format string, args ...any) []Step { return []Step{{Before: fmt.Sprintf(format, args...)}} }

// Loop changes a swarm until no step is left. S is the type of the swarm's state.
type Loop[S any] struct {
	Read func(context.Context) (S, error)
	// Plan returns the next steps, and none if the work is complete. An error ends Run.
	Plan func(S) ([]Step, error)
	// Report receives the sentences of steps, without immediate repetitions; may be nil.
	Report func(sentence string)
	// Interval is the minimum pause between rounds.
	Interval time.Duration
	// CostFactor lengthens the pause to this multiple of the duration of Read.
	CostFactor int

	reported string // the last sentence
}

// Run returns the state for which Plan has no steps. It retries failed reads and steps with a new
// plan, for the time that retryTimeout allows.
func (l *Loop[S]) Run(ctx context.Context) (S, error) {
	var failingSince time.Time // zero if the last round succeeded
	for {
		began := time.Now()
		state, err := l.Read(ctx)
		pause := max(l.Interval, time.Duration(l.CostFactor)*time.Since(began))
		if err == nil {
			steps, planErr := l.Plan(state)
			if planErr != nil || len(steps) == 0 {
				return state, planErr
			}
			err = l.carryOut(ctx, steps)
		}
		if ctx.Err() != nil {
			return state, ctx.Err()
		}
		if err == nil {
			failingSince = time.Time{}
		} else if failingSince.IsZero() {
			failingSince = began
		}
		if err != nil && time.Since(failingSince) >= retryTimeout(err) {
			return state, err
		}
		if err := backoff.Sleep(ctx, pause); err != nil {
			return state, err
		}
	}
}

// retryTimeout returns how long rounds may keep failing if the last one ended with err.
func retryTimeout(err error) time.Duration {
	switch {
	case errdefs.IsInvalidArgument(err), errdefs.IsUnauthorized(err):
		return 0
	case errdefs.IsPermissionDenied(err):
		// A manager that another machine has just demoted still reports for a moment that it is one.
		return 20 * time.Second
	}
	return time.Minute
}

// carryOut stops at the first error.
func (l *Loop[S]) carryOut(ctx context.Context, steps []Step) error {
	for _, s := range steps {
		l.report(s.Before)
		if s.Do == nil {
			continue
		}
		err := s.Do(ctx)
		if err != nil && s.After != "" { // the user has not been told which step this is
			return fmt.Errorf("%s: %w", s.After, err)
		}
		if err != nil {
			return err
		}
		l.report(s.After)
	}
	return nil
}

func (l *Loop[S]) report(sentence string) {
	if l.Report != nil && sentence != "" && sentence != l.reported {
		l.Report(sentence)
		l.reported = sentence
	}
}

// WithLabel returns a copy of labels in which key has value, or is absent if value is "". Plans use it
// to leave the state that they have read unchanged.
func WithLabel(labels map[string]string, key, value string) map[string]string {
	changed := map[string]string{}
	maps.Copy(changed, labels)
	changed[key] = value
	if value == "" {
		delete(changed, key)
	}
	return changed
}
