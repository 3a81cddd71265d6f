package actions

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

// editedService is a service with its JSON. Edits change the JSON, because the client's types would drop the
// fields of newer releases, and its update adds a tag to the image.
type editedService struct {
	*swarm.Service
	raw json.RawMessage
}

// edits are the new values of a spec by their paths, such as TaskTemplate.ForceUpdate.
type edits map[string]any

// editPlan returns the service of an action, and a plan with the title "what of NAME".
func (t *target) editPlan(ctx context.Context, what string) (*plan, editedService, error) {
	found, err := t.api.ServiceInspect(ctx, t.id, client.ServiceInspectOptions{})
	if err != nil {
		return nil, editedService{}, err
	}
	s := editedService{&found.Service, found.Raw}
	p := &plan{
		Title: what + " of " + s.Spec.Name, Button: "Save", State: fingerprint(s.Spec), home: "/services/" + s.ID,
	}
	if s.Spec.TaskTemplate.ContainerSpec == nil {
		p.Refused = s.Spec.Name + " runs a plugin and has no container."
	}
	return p, s, checkRole(t.view, s.Service)
}

// edit stores the spec of a service with these edits. It fails if the service has changed since it was read.
func (t *target) edit(ctx context.Context, s editedService, changes edits) ([]string, error) {
	service, err := rawjson.ParseObject(s.raw)
	if err != nil {
		return nil, fmt.Errorf("read the service: %w", err)
	}
	for path, value := range changes {
		if err := setPath(service, "Spec."+path, value); err != nil {
			return nil, fmt.Errorf("set %s: %w", path, err)
		}
	}
	spec, _ := service.Get("Spec")
	change := skepclient.ServiceChange{ID: s.ID, Version: s.Version, Spec: json.RawMessage(spec), KeepImage: true}
	return t.api.ChangeService(ctx, &change)
}

// setPath sets a member of nested objects, and creates those that are missing.
func setPath(o *rawjson.Object, path string, value any) error {
	key, rest, nested := strings.Cut(path, ".")
	if !nested {
		return o.Set(key, value)
	}
	raw, found := o.Get(key)
	if !found || string(raw) == "null" {
		raw = []byte("{}")
	}
	inner, err := rawjson.ParseObject(raw)
	if err == nil {
		err = setPath(inner, rest, value)
	}
	if err == nil {
		o.SetRaw(key, inner.Bytes())
	}
	return err
}

func isJob(spec *swarm.ServiceSpec) bool {
	return spec.Mode.ReplicatedJob != nil || spec.Mode.GlobalJob != nil
}

// hasSchedule reports whether the managers run a job by the clock.
func hasSchedule(view *model.View, spec *swarm.ServiceSpec) bool {
	return view.ManagedBySkep() && spec.Labels[skeplabel.Schedule] != ""
}

// isManual reports whether a job has no tasks to complete, as skep deploy creates one that only users start.
func isManual(spec *swarm.ServiceSpec) bool {
	job := spec.Mode.ReplicatedJob
	return job != nil && job.TotalCompletions != nil && *job.TotalCompletions == 0
}

// editEffects says what a change of the settings of a service's containers does.
func editEffects(view *model.View, s *swarm.Service) []string {
	switch {
	case !isJob(&s.Spec):
		return pace(view, s, s.Spec.UpdateConfig, "update")
	case hasSchedule(view, &s.Spec) || isManual(&s.Spec):
		return []string{"A change starts no run of the job. It applies to later runs."}
	}
	return []string{"A change runs the job again."}
}

// stackWarning says that the next deployment undoes an edit of a service, if it belongs to a stack.
func stackWarning(labels map[string]string) []string {
	if stack := labels[stackLabel]; stack != "" {
		return []string{"The next deployment of the stack " + stack + " undoes this, unless you change its file too."}
	}
	return nil
}

const stackLabel = "com.docker.stack.namespace"
