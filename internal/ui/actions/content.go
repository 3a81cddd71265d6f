package actions

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

// contentKind is secret or config.
type contentKind string

const (
	secretKind contentKind = "secret"
	configKind contentKind = "config"
)

// limit returns the size that the data must stay below, in bytes.
func (k contentKind) limit() int {
	if k == secretKind {
		return validate.MaxSecretSize
	}
	return validate.MaxConfigSize
}

// fields returns the fields for the data. text is what the textarea begins with.
func (k contentKind) fields(text string) []field {
	hint := "Stored as typed, also a line break at the end. Lines end with LF."
	if k == secretKind {
		hint += " It is never shown again, not even after an error."
	}
	return []field{
		{Name: "text", Label: "Text", Type: "textarea", Value: text, Hint: hint, secret: k == secretKind},
		{
			Name: fileField, Label: "Or a file", Type: "file", Largest: k.limit() - 1,
			Hint: fmt.Sprintf("Stored byte for byte. A %s must be smaller than %d KiB.", k, k.limit()>>10),
		},
	}
}

// data returns the bytes that a form has. shown is what its textarea began with.
func (k contentKind) data(form url.Values, shown string) ([]byte, error) {
	data := textOf(form, "text")
	if form.Has(fileField) {
		if data != "" && data != shown {
			return nil, invalid("there is both a text and a file; give only one of them")
		}
		data = form.Get(fileField)
	}
	switch {
	case data == "":
		return nil, invalid("a %s cannot be empty: enter a text, or choose a file that has content", k)
	case len(data) >= k.limit():
		return nil, invalid("a %s must be smaller than %d bytes, and this has %d", k, k.limit(), len(data))
	}
	return []byte(data), nil
}

func createSecret(_ context.Context, t *target) (*plan, error) {
	return t.createPlan(secretKind, func(ctx context.Context, a swarm.Annotations, data []byte) error {
		spec := swarm.SecretSpec{Annotations: a, Data: data}
		_, err := t.api.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
		return err
	}), nil
}

func createConfig(_ context.Context, t *target) (*plan, error) {
	return t.createPlan(configKind, func(ctx context.Context, a swarm.Annotations, data []byte) error {
		spec := swarm.ConfigSpec{Annotations: a, Data: data}
		_, err := t.api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: spec})
		return err
	}), nil
}

func (t *target) createPlan(k contentKind, create func(context.Context, swarm.Annotations, []byte) error) *plan {
	p := &plan{Title: "Create a " + string(k), Button: "Create"}
	if t.view.Kind != model.Swarm {
		p.Refused = "Only the managers of a swarm have " + string(k) + "s."
		return p
	}
	p.Effects = []string{"Nothing restarts. A service gets it when you add it to that service."}
	stack := field{
		Name: "stack", Label: "Stack", Type: "text", Value: t.query.Get("stack"), Optional: true, Half: true,
		Hint: "Optional. The name then begins with the stack and _. It is removed with the stack, or by its --prune.",
	}
	if user := t.view.User; !user.IsAdmin() {
		stack.Type, stack.Hint = "select", "The name begins with the stack and _."
		for _, name := range user.Stacks {
			stack.Options = append(stack.Options, option{name, name})
		}
	}
	p.Fields = append([]field{{Name: "name", Label: "Name", Type: "text", Half: true}, stack}, k.fields("")...)
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		a, err := t.annotations(k, strings.TrimSpace(form.Get("name")), strings.TrimSpace(form.Get("stack")))
		if err != nil {
			return nil, err
		}
		data, err := k.data(form, "")
		if err != nil {
			return nil, err
		}
		return nil, create(ctx, a, data)
	}
	return p
}

// annotations returns the name and labels of a new secret or config. stack may be empty.
func (t *target) annotations(k contentKind, name, stack string) (swarm.Annotations, error) {
	a := swarm.Annotations{Name: name}
	if stack != "" {
		name = strings.TrimPrefix(name, stack+"_")
		a = swarm.Annotations{Name: stack + "_" + name, Labels: map[string]string{stackLabel: stack}}
	}
	existing := t.view.Configs
	if k == secretKind {
		existing = t.view.Secrets
	}
	switch {
	case name == "":
		return a, invalid("the %s needs a name", k)
	case !t.view.User.Sees(a.Labels):
		return a, invalid("choose one of your stacks: %s", list(t.view.User.Stacks))
	case slices.ContainsFunc(existing, func(s *model.Secret) bool { return s.Name == a.Name }):
		return a, invalid("there is a %s %s already", k, a.Name)
	}
	return a, nil
}

func changeSecret(ctx context.Context, t *target) (*plan, error) {
	found, err := t.api.SecretInspect(ctx, t.id, client.SecretInspectOptions{})
	if err != nil {
		return nil, err
	}
	s := found.Secret
	p := t.changePlan(secretKind, s.ID, s.Version, s.Spec.Annotations)
	p.Fields = secretKind.fields("")
	p.apply = func(ctx context.Context, form url.Values) (_ []string, err error) {
		if s.Spec.Data, err = secretKind.data(form, ""); err == nil {
			_, err = t.api.SecretUpdate(ctx, s.ID, client.SecretUpdateOptions{Version: s.Version, Spec: s.Spec})
		}
		return nil, err
	}
	return p, nil
}

func changeConfig(ctx context.Context, t *target) (*plan, error) {
	found, err := t.api.ConfigInspect(ctx, t.id, client.ConfigInspectOptions{})
	if err != nil {
		return nil, err
	}
	c := found.Config
	p := t.changePlan(configKind, c.ID, c.Version, c.Spec.Annotations)
	shown := string(c.Spec.Data)
	if !survivesTextarea(shown) {
		shown = ""
		p.Warn = append(p.Warn, "Its content is not shown for editing: a browser would change some of its bytes, "+
			"such as carriage returns. What you give replaces all of it.")
	}
	p.Base, p.Fields = fingerprint(c.Spec.Data), configKind.fields(shown)
	p.apply = func(ctx context.Context, form url.Values) (_ []string, err error) {
		if c.Spec.Data, err = configKind.data(form, shown); err == nil {
			_, err = t.api.ConfigUpdate(ctx, c.ID, client.ConfigUpdateOptions{Version: c.Version, Spec: c.Spec})
		}
		return nil, err
	}
	return p, nil
}

func survivesTextarea(text string) bool {
	return utf8.ValidString(text) &&
		!strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' })
}

// changePlan returns the plan to give a secret or config other data, without its fields and apply.
func (t *target) changePlan(k contentKind, id string, version swarm.Version, a swarm.Annotations) *plan {
	p := &plan{Title: "Change " + string(k) + " " + a.Name, Button: "Save", home: "/" + string(k) + "s/" + id}
	switch {
	case !t.view.ManagedBySkep():
		p.Refused = "Docker's swarm mode cannot change the content of a " + string(k) +
			". Create another one, and give it to the services."
		return p
	case a.Labels[skeplabel.FormerOf] != "":
		p.Refused = a.Name + " is the former content of another " + string(k) + ", which is kept for rollbacks."
		return p
	}
	var services, jobs []string
	for _, s := range t.view.Services {
		used := s.Configs
		if k == secretKind {
			used = s.Secrets
		}
		switch {
		case !slices.Contains(used, a.Name):
		case strings.HasSuffix(s.Mode, "-job"):
			jobs = append(jobs, s.Name)
		default:
			services = append(services, s.Name)
		}
	}
	p.State = fingerprint([]any{id, version, services}) // the API does not show whether a secret's data has changed
	if len(services) > 0 {
		p.Effects = append(p.Effects, "If the content is different, the tasks of "+list(services)+
			" are replaced in a rolling update. A rollback of a service gives it the present content again.")
	}
	if len(jobs) > 0 {
		p.Effects = append(p.Effects, "The next run of "+list(jobs)+" gets the new content.")
	}
	switch {
	case !t.view.User.SeesAll() && len(p.Effects) == 0:
		p.Effects = []string{"No service of your stacks uses it."}
	case len(p.Effects) == 0:
		p.Effects = []string{"No service uses it, so nothing restarts."}
	}
	if stack := a.Labels[stackLabel]; stack != "" {
		p.Warn = []string{"If the file of the stack " + stack + " has this content, its next deployment undoes this."}
	}
	return p
}
