package actions

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs/pkg/errhttp"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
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
	query := url.Values{
		"version": {s.Version.String()}, "registryAuthFrom": {string(swarm.RegistryAuthFromSpec)},
		serviceimage.KeepParameter: {"1"},
	}
	var done swarm.ServiceUpdateResponse
	err = t.post(ctx, "/v"+t.api.ClientVersion()+"/services/"+s.ID+"/update", query, spec, &done)
	return done.Warnings, err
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

// maxAnswer is how much of a response is read, in bytes.
const maxAnswer = 1 << 20

func (t *target) get(ctx context.Context, path string, result any) error {
	return t.send(ctx, http.MethodGet, path, nil, nil, result)
}

func (t *target) post(ctx context.Context, path string, query url.Values, body []byte, result any) error {
	return t.send(ctx, http.MethodPost, path, query, body, result)
}

// send sends a request that client.Client cannot, and decodes the response into result unless that is nil.
func (t *target) send(ctx context.Context, method, path string, query url.Values, body []byte, result any) error {
	address := url.URL{Scheme: "http", Host: "docker", Path: path, RawQuery: query.Encode()}
	r, err := http.NewRequestWithContext(ctx, method, address.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := dockerhost.RawClient(t.api).Transport.RoundTrip(r) // its error has no URL
	if err != nil {
		return fmt.Errorf("no answer from the Docker API: %w", err)
	}
	defer resp.Body.Close()
	answer := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer))
	if resp.StatusCode >= http.StatusMultipleChoices {
		refusal := &refusalError{Message: resp.Status, status: resp.StatusCode}
		_ = answer.Decode(refusal) // the status is enough if this fails
		return refusal
	}
	if result == nil {
		return nil
	}
	return answer.Decode(result)
}

// refusalError is a response of the API with an error status.
type refusalError struct {
	Message string
	status  int
}

func (e *refusalError) Error() string { return e.Message }

func (e *refusalError) Unwrap() error { return errhttp.ToNative(e.status) }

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
