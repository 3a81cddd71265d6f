package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/skep/skep/internal/install/machine"
	"github.com/skep/skep/internal/install/packagedir"
)

// Rescue is the plan for hosts on which skep does not stay up. It comes before [Examine], which needs a swarm that answers.
//
// An upgrade begins with a healthy swarm, so that a restart cannot cost the majority. A skep that crashes restarts anyway, and
// may be the reason why there is no majority. So it is replaced without that condition.
type Rescue struct {
	// Crashing has the hosts on which skep does not stay up, and is not that of the packages.
	Crashing []*Host
	Packages *packagedir.Set

	hosts []*Host
}

// ExamineOrRescue returns a rescue if a host needs one, and otherwise the result of [Examine]. It changes nothing.
func ExamineOrRescue(ctx context.Context, hosts []*Host, network netip.Prefix, packages *packagedir.Set) (*Survey, *Rescue, error) {
	rescue, err := findRescue(ctx, hosts, packages)
	if err != nil || rescue != nil {
		return nil, rescue, err
	}
	survey, examineErr := Examine(ctx, hosts, network)
	if examineErr == nil {
		return survey, nil, nil
	}
	// A skep that has only just started may have crashed for the first time.
	rescue, err = findRescue(ctx, hosts, packages)
	if err != nil || rescue != nil {
		return nil, rescue, err
	}
	return nil, nil, examineErr
}

// findRescue returns nil if no host needs a rescue.
func findRescue(ctx context.Context, hosts []*Host, packages *packagedir.Set) (*Rescue, error) {
	r := &Rescue{Packages: packages, hosts: hosts}
	crashing, err := r.findCrashing(ctx)
	if err != nil || len(crashing) == 0 {
		return nil, err
	}
	r.Crashing = crashing
	return r, nil
}

func (r *Rescue) findCrashing(ctx context.Context) ([]*Host, error) {
	err := inParallel(r.hosts, func(h *Host) error { return h.blame(h.readFacts(ctx)) })
	if err != nil {
		return nil, err
	}
	var crashing []*Host
	var errs []error
	for _, h := range r.hosts {
		if !h.Facts.IsCrashing || !h.needsPackage(r.Packages.Version) {
			continue
		}
		crashing = append(crashing, h)
		step := &Step{Host: h, IsMember: h.Facts.HasIdentity, NeedsPackage: true}
		errs = append(errs, h.blame(checkStep(step, r.Packages, machine.Firewall{})))
	}
	return crashing, errors.Join(errs...)
}

// Apply replaces skep on the crashing hosts, and returns when the swarm answers. It calls report before each replacement.
//
// A manager may crash only when it becomes the leader, which the replacements make possible again. Apply replaces its skep too.
func (r *Rescue) Apply(ctx context.Context, report func(string)) error {
	var replaced []*Host
	crashing := r.Crashing
	for len(crashing) > 0 {
		for _, h := range crashing {
			if slices.Contains(replaced, h) {
				return h.blame(fmt.Errorf("it still has skep %s after the installation", h.Facts.Skep))
			}
			report(h.Facts.Hostname + ": replacing skep, which does not stay up")
			err := h.System.InstallSkep(ctx, h.Facts.Kind.Format, r.Packages.Files[h.Facts.Kind])
			if err != nil {
				return h.blame(fmt.Errorf("the installation of skep has failed:\n%w", err))
			}
			replaced = append(replaced, h)
		}
		var err error
		crashing, err = r.awaitSwarm(ctx)
		if err != nil {
			return fmt.Errorf("the swarm has not come back: %w", err)
		}
	}
	return nil
}

// awaitSwarm waits until all hosts and their swarm answer, or until skep crashes on further hosts, which it returns.
func (r *Rescue) awaitSwarm(ctx context.Context) (crashing []*Host, _ error) {
	err := awaitTwice(ctx, func(ctx context.Context) error {
		found, err := r.findCrashing(ctx)
		if err != nil {
			return err
		}
		crashing = found
		if len(crashing) > 0 {
			return nil
		}
		return r.checkAnswers(ctx)
	})
	return crashing, err
}

func (r *Rescue) checkAnswers(ctx context.Context) error {
	err := inParallel(r.hosts, func(h *Host) error { return h.blame(h.askDaemon(ctx)) })
	if err != nil {
		return err
	}
	survey := Survey{Hosts: r.hosts}
	return survey.readSwarm(ctx)
}
