package snapshotapi

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/contents"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// replaceTimeout limits the time in which the services are stopped. Most of it is for their grace periods.
const replaceTimeout = time.Hour

// replace stops the services, installs the staged data, and starts the saved services.
//
// All services are held before the first volume changes, and until the last one has. Whenever this manager fails, no
// task runs on the data of another release, or on a part of the data.
func (r *restoration) replace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	if len(r.Present) > 0 {
		r.say("Stopping %s. From here on, the restore goes on even if this command is interrupted.", words.Count(len(r.Present), "service"))
	}
	if err := r.each(ctx, r.Removed, removeService); err != nil {
		return err
	}
	if err := r.each(ctx, r.Services, r.hold); err != nil {
		return err
	}
	if err := r.awaitStop(ctx); err != nil {
		return err
	}
	for _, l := range r.Loads {
		if err := r.install(ctx, l); err != nil {
			return fmt.Errorf("cannot replace %s on %s: %w", words.List(l.Names), l.Node, err)
		}
	}
	return r.each(ctx, r.Services, r.release)
}

// serviceChange changes the service with the name of planned. present is that service, or nil.
type serviceChange func(ctx context.Context, control swarmv1.ControlClient, planned, present *swarmv1.Service) error

func (r *restoration) each(ctx context.Context, services []*swarmv1.Service, do serviceChange) error {
	for _, s := range services {
		err := r.change(ctx, func(ctx context.Context, v *store.View, control swarmv1.ControlClient) error {
			return do(ctx, control, s, v.Services.ByName(nameOf(s)))
		})
		if err != nil {
			return fmt.Errorf("service %s: %w", nameOf(s), err)
		}
	}
	return nil
}

func removeService(ctx context.Context, control swarmv1.ControlClient, _, present *swarmv1.Service) (err error) {
	if present != nil {
		_, err = control.RemoveService(ctx, &swarmv1.RemoveServiceRequest{ServiceId: present.GetId()})
	}
	return err
}

// hold stores a saved service without letting it run. It gets no other ports yet, because another service of the stack may still
// have them. A job is created anew, or it would repeat its last run.
func (r *restoration) hold(ctx context.Context, control swarmv1.ControlClient, saved, present *swarmv1.Service) error {
	spec := proto.CloneOf(saved.GetSpec())
	spec.Annotations.Labels[skeplabel.HeldLabel] = r.command
	if !proto.Equal(spec.GetEndpoint(), present.GetSpec().GetEndpoint()) {
		spec.Endpoint = &swarmv1.EndpointSpec{Mode: spec.GetEndpoint().GetMode()}
		delete(spec.Annotations.Labels, skeplabel.Publish)
	}
	if reflect.TypeOf(spec.GetMode()) == reflect.TypeOf(present.GetSpec().GetMode()) && !tasks.IsJob(present) {
		_, err := control.UpdateService(ctx, r.update(present, spec))
		return err
	}
	if err := removeService(ctx, control, saved, present); err != nil {
		return err
	}
	_, err := control.CreateService(ctx, &swarmv1.CreateServiceRequest{Spec: spec, DeploymentId: r.attempt})
	return err
}

// release lets a service run.
func (r *restoration) release(ctx context.Context, control swarmv1.ControlClient, saved, present *swarmv1.Service) error {
	delete(saved.GetSpec().GetAnnotations().GetLabels(), skeplabel.HeldLabel)
	request := r.update(present, saved.GetSpec())
	request.AnonymousVolumes = saved.GetAnonymousVolumes()
	_, err := control.UpdateService(ctx, request)
	return err
}

// update returns a request without a way back: the previous spec does not fit the restored data.
func (r *restoration) update(s *swarmv1.Service, spec *swarmv1.ServiceSpec) *swarmv1.UpdateServiceRequest {
	return &swarmv1.UpdateServiceRequest{
		ServiceId: s.GetId(), ServiceVersion: s.GetMeta().GetVersion(), Spec: spec, DeploymentId: r.attempt, DropPreviousSpec: true,
	}
}

// awaitStop waits until the stacks have no tasks on the nodes that are up. That includes the tasks of removed services.
func (r *restoration) awaitStop(ctx context.Context) error {
	stacks := map[string]bool{}
	for _, s := range r.Services {
		stacks[s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]] = true
	}
	for {
		var awaited *swarmv1.Task
		err := r.change(ctx, func(_ context.Context, v *store.View, _ swarmv1.ControlClient) error {
			for t := range v.Tasks.All() {
				a := t.GetServiceAnnotations()
				mayRun := tasks.Wanted(t) || tasks.Occupies(t) && !tasks.NodeDown(v.Nodes.Get(t.GetNodeId()))
				if mayRun && stacks[a.GetLabels()[swarmv1.LabelStack]] && skeplabel.OneOffOf(a) == "" {
					awaited = t
				}
			}
			return nil
		})
		if err != nil || awaited == nil {
			return err
		}
		if backoff.Sleep(ctx, pollInterval) != nil {
			return fmt.Errorf("task %s has not stopped within %s", swarmv1.TaskName(awaited), replaceTimeout)
		}
	}
}

// install makes the staged data of a load the current data.
func (r *restoration) install(ctx context.Context, l *contents.Load) error {
	var older map[string]string
	err := r.Engines.OnNode(ctx, l.Node.ID, func(ctx context.Context, n volumecopy.Node) (err error) {
		older, err = n.CommitImport(ctx, r.attempt, partsOf(l))
		return err
	})
	if err != nil {
		return err
	}
	r.say("Restored %s on %s.", words.List(l.Names), l.Node)
	for _, name := range slices.Sorted(maps.Keys(older)) {
		if former := older[name]; former != "" {
			if !localvolume.IsDirectory(former) {
				former = l.Node.String() + "/" + former // docker volume rm needs that form on other machines
			}
			r.say("  The former data of %s stays as %s.", name, former)
		}
	}
	return r.change(ctx, func(ctx context.Context, _ *store.View, _ swarmv1.ControlClient) error {
		leader, err := r.Node.Volumes(ctx)
		if err == nil {
			_, err = leader.Use(ctx, &skepv1.UseVolumeRequest{Volume: l.Names[0], With: l.Names[1:], Node: l.Node.ID, Stack: l.Stack})
		}
		return err
	})
}
