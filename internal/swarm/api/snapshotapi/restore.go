package snapshotapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/catalog"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/contents"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// restoration carries out a plan. It prepares all that takes long or is likely to fail while the services still run.
type restoration struct {
	*job
	*contents.Plan
	attempt string
	// command repeats the restore.
	command string
}

func (j *job) restore(ctx context.Context, request snapshot.RestoreRequest) error {
	if request.All == (len(request.Snapshots) > 0) || request.As != "" && len(request.Snapshots) != 1 {
		return dockerapi.Invalid("name some stacks or snapshots, or else all; a rehearsal takes one")
	}
	if err := j.open(ctx, request.From); err != nil {
		return err
	}
	view, err := j.view(ctx)
	if err != nil {
		return err
	}
	manifests, err := j.choose(ctx, view, request)
	if err != nil {
		return err
	}
	var node *swarmv1.Node
	if request.Node != "" {
		node, err = volumes.FindNode(view, request.Node)
	}
	if err != nil {
		return err
	}
	r := &restoration{job: j, attempt: randomid.New(), command: commandOf(request, manifests)}
	dockerapi.Identify(ctx, "", strings.TrimPrefix(r.command, skeplabel.HeldByRestore))
	r.Plan, err = contents.Restore(view, manifests, request.As, node)
	if err := cmp.Or(checkReleases(view), err); err != nil {
		return errdefs.ErrConflict.WithMessage(err.Error())
	}
	j.result.Plan = slices.Concat(r.Lines, j.result.Plan)
	if err := r.change(ctx, r.checkRole); err != nil || request.DryRun {
		return err
	}
	defer r.discard(context.WithoutCancel(ctx))
	if err := r.prepare(ctx); err != nil {
		return fmt.Errorf("%w; no service and no data was changed", err)
	}
	// From here on, a client that leaves must not keep the services stopped.
	if err := r.replace(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("%w; nothing is lost, but the services stay stopped until you run %s", err, r.command)
	}
	return nil
}

func commandOf(r snapshot.RestoreRequest, manifests []*catalog.Manifest) string {
	var args []string
	for _, m := range manifests {
		args = append(args, m.ID)
	}
	if r.As != "" {
		args = append(args, "--as", r.As)
	}
	if r.Node != "" {
		args = append(args, "--node", r.Node)
	}
	if r.From != nil {
		args = append(args, "--from", "REPOSITORY") // all viewers see the label
	}
	return skeplabel.HeldByRestore + strings.Join(args, " ")
}

// checkRole returns an error if the user may not stop the present services, or reach the data.
func (r *restoration) checkRole(ctx context.Context, _ *store.View, control swarmv1.ControlClient) (err error) {
	scoped, isLimited := control.(*scope.Client)
	if !isLimited {
		return nil
	}
	for _, s := range r.Present {
		err = cmp.Or(err, scoped.CheckChange(ctx, nameOf(s)))
	}
	for _, l := range r.Loads {
		for i, saved := range l.SavedNames {
			if localvolume.IsDirectory(saved) {
				return access.Denied("only an admin can restore the stack %s, because it has the path %s of a node", l.SavedStack, saved)
			}
			err = cmp.Or(err, scoped.CheckMount(ctx, l.SavedStack, saved), scoped.CheckMount(ctx, l.Stack, l.Names[i]))
		}
	}
	return err
}

// prepare brings all that the services need into the swarm.
func (r *restoration) prepare(ctx context.Context) error {
	if err := r.change(ctx, r.createObjects); err != nil {
		return err
	}
	if err := r.change(ctx, r.completeSpecs); err != nil {
		return err
	}
	for _, s := range r.Services {
		c := s.GetSpec().GetTask().GetContainer()
		read := func(to io.Writer) error {
			return r.catalog.ReadPart(ctx, r.Images[s], r.meter(to, 0, "Loading the image %s", c.GetImage()))
		}
		if r.Images[s] == "" {
			continue
		}
		if err := r.Engines.RestoreImage(ctx, c, access.UserOf(ctx).IsAdmin(), read); err != nil {
			return fmt.Errorf("cannot load the image of %s: %w", nameOf(s), err)
		}
	}
	for _, l := range r.Loads {
		if err := r.stage(ctx, l); err != nil {
			return fmt.Errorf("cannot bring %s to %s: %w", words.List(l.Names), l.Node, err)
		}
	}
	return ctx.Err()
}

func (r *restoration) createObjects(ctx context.Context, v *store.View, control swarmv1.ControlClient) (err error) {
	for _, n := range r.Networks {
		if err == nil && v.Networks.ByName(nameOf(n)) == nil {
			_, err = control.CreateNetwork(ctx, &swarmv1.CreateNetworkRequest{Spec: n.GetSpec()})
		}
	}
	for _, s := range r.Secrets {
		if err == nil && v.Secrets.ByName(nameOf(s)) == nil {
			_, err = control.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: s.GetSpec()})
		}
	}
	for _, c := range r.Configs {
		if err == nil && v.Configs.ByName(nameOf(c)) == nil {
			_, err = control.CreateConfig(ctx, &swarmv1.CreateConfigRequest{Spec: c.GetSpec()})
		}
	}
	return err
}

// completeSpecs puts the IDs of secrets and configs into the services, and checks that the user may have them.
func (r *restoration) completeSpecs(ctx context.Context, v *store.View, control swarmv1.ControlClient) error {
	for _, s := range r.Services {
		spec, present := s.GetSpec(), v.Services.ByName(nameOf(s))
		for _, secret := range spec.GetTask().GetContainer().GetSecrets() {
			secret.SecretId = v.Secrets.ByName(secret.GetSecretName()).GetId()
		}
		for _, config := range spec.GetTask().GetContainer().GetConfigs() {
			config.ConfigId = v.Configs.ByName(config.GetConfigName()).GetId()
		}
		err := cmp.Or(validate.Service(spec), validate.ServiceLabels(present.GetSpec(), spec))
		if scoped, isLimited := control.(*scope.Client); isLimited && err == nil {
			err = scoped.CheckSpec(ctx, present, spec)
		}
		if err != nil {
			return fmt.Errorf("service %s: %w", nameOf(s), plain(err))
		}
	}
	return nil
}

// stage puts the data of a load beside the present data on its node.
func (r *restoration) stage(ctx context.Context, l *contents.Load) error {
	in, out := io.Pipe()
	reading, stop := context.WithCancel(ctx)
	files := volumecopy.Files{Stack: l.Stack, Archive: in, Interrupt: func() {
		stop()
		_ = in.Close() // always nil
	}}
	var reader errgroup.Group
	reader.Go(func() error {
		err := r.catalog.ReadPart(reading, l.File, r.meter(out, l.Size, "Staging the data of %s on %s", l.Stack, l.Node))
		defer out.CloseWithError(err)
		if reading.Err() != nil { // the node has answered first, so its error is the cause
			return nil
		}
		return err
	})
	err := r.Engines.OnNode(ctx, l.Node.ID, func(ctx context.Context, n volumecopy.Node) error {
		return n.StageImport(ctx, r.attempt, files, partsOf(l))
	})
	files.Interrupt()
	return cmp.Or(reader.Wait(), err)
}

func partsOf(l *contents.Load) (parts []volumecopy.Part) {
	for i, name := range l.Names {
		if localvolume.Outermost(l.Names, name) == name {
			parts = append(parts, volumecopy.Part{Name: name, From: l.SavedNames[i], SetsAside: true})
		}
	}
	return parts
}

// discard frees the room of the data that is staged and was not installed.
func (r *restoration) discard(ctx context.Context) {
	for _, l := range r.Loads {
		_ = r.Engines.OnNode(ctx, l.Node.ID, func(ctx context.Context, n volumecopy.Node) error { // or else it expires
			return n.DiscardImport(ctx, r.attempt, partsOf(l))
		})
	}
}
