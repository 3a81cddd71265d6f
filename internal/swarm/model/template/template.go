package template

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	texttemplate "text/template"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
)

// Context is the data available in templates.
type Context struct {
	Service Service
	Node    Node
	Task    Task
}

// Service is the service of the task.
type Service struct {
	ID, Name string
	Labels   map[string]string
}

// Node is the node on which the task runs.
type Node struct {
	ID, Hostname string
	Platform     Platform
}

// Platform is the platform of the node.
type Platform struct{ Architecture, OS string }

// Task is the task itself. For tasks of global services, Slot is the node's ID.
type Task struct{ ID, Name, Slot string }

// NewContext returns the template data of a task on a node.
func NewContext(t *swarmv1.Task, n *swarmv1.NodeDescription) Context {
	service := t.GetServiceAnnotations()
	return Context{
		Service: Service{ID: t.GetServiceId(), Name: service.GetName(), Labels: service.GetLabels()},
		Node: Node{ID: t.GetNodeId(), Hostname: n.GetHostname(), Platform: Platform{
			Architecture: n.GetPlatform().GetArchitecture(), OS: n.GetPlatform().GetOs(),
		}},
		Task: Task{ID: t.GetId(), Name: swarmv1.TaskName(t), Slot: swarmv1.TaskPlace(t)},
	}
}

// Expand expands the templates in a task's environment, hostname and mounts. t is not modified;
// parts without templates are shared with the result. If there are no templates, Expand returns t
// itself.
func Expand(t *swarmv1.Task, n *swarmv1.NodeDescription) (*swarmv1.Task, error) {
	c := t.GetSpec().GetContainer()
	if !hasTemplates(c) {
		return t, nil
	}
	filled, err := expandAll(c, NewContext(t, n), func(error) bool { return true })
	if err != nil {
		return nil, err
	}
	spec := swarmv1.Shallow(t.GetSpec())
	spec.Runtime = &swarmv1.TaskSpec_Container{Container: filled}
	t = swarmv1.Shallow(t)
	t.Spec = spec
	return t, nil
}

// Hostname returns the hostname of a task's container on a node. It returns "" if the spec sets
// none, or if its template is invalid.
func Hostname(t *swarmv1.Task, n *swarmv1.NodeDescription) string {
	name := t.GetSpec().GetContainer().GetHostname()
	if !isTemplate(name) {
		return name
	}
	filled, _ := NameBudget(NewContext(t, n)).Fill(name)
	return filled
}

// Check validates the templates in the task spec of a service: their fields exist, and they keep within their budgets
// for a sample task. Other errors of that run do not count, because they may depend on the task or the node.
func Check(spec *swarmv1.TaskSpec, service *swarmv1.Annotations) error {
	c := spec.GetContainer()
	if !hasTemplates(c) {
		return nil
	}
	const id = "0123456789abcdefghijklmno"
	task := &swarmv1.Task{Id: id, ServiceId: id, NodeId: id, Slot: 1, ServiceAnnotations: service}
	node := &swarmv1.NodeDescription{Hostname: id, Platform: &swarmv1.Platform{Architecture: "x86_64", Os: "linux"}}
	_, err := expandAll(c, NewContext(task, node), func(err error) bool {
		return !errors.As(err, new(texttemplate.ExecError))
	})
	return err
}

func hasTemplates(c *swarmv1.ContainerSpec) bool {
	in := func(of map[string]string) bool {
		for _, v := range of {
			if isTemplate(v) {
				return true
			}
		}
		return false
	}
	return isTemplate(c.GetHostname()) || slices.ContainsFunc(c.GetEnv(), isTemplate) ||
		slices.ContainsFunc(c.GetMounts(), func(m *swarmv1.Mount) bool {
			o := m.GetVolumeOptions()
			return isTemplate(m.GetSource()) || isTemplate(m.GetTarget()) || in(o.GetLabels()) || in(o.GetDriverConfig().GetOptions())
		})
}

func isTemplate(text string) bool { return strings.Contains(text, "{{") }

// expandAll returns a copy of a container spec with its templates expanded. It stops at the first fatal error.
func expandAll(c *swarmv1.ContainerSpec, data Context, isFatal func(error) bool) (*swarmv1.ContainerSpec, error) {
	var failed error
	within := func(b *Budget) func(what, text string) string {
		return func(what, text string) string {
			if failed != nil || !isTemplate(text) {
				return text
			}
			filled, err := b.run(what, text, nil)
			if err != nil && isFatal(err) {
				failed = fmt.Errorf("the template %q of the %s: %w", shorten(text), what, b.explain(err))
			}
			return string(filled)
		}
	}
	fillName, fill := within(NameBudget(data)), within(SpecBudget(data))
	c = swarmv1.Shallow(c)
	c.Hostname = fillName("hostname", c.Hostname)
	env := make([]string, len(c.Env))
	for i, e := range c.Env {
		env[i] = fill("environment", e)
	}
	c.Env = env
	mounts := make([]*swarmv1.Mount, len(c.Mounts))
	for i, m := range c.Mounts {
		mounts[i] = expandMount(m, fillName, fill)
	}
	c.Mounts = mounts
	return c, failed
}

func expandMount(m *swarmv1.Mount, fillName, fill func(what, text string) string) *swarmv1.Mount {
	m = swarmv1.Shallow(m)
	if m.Type == swarmv1.Mount_VOLUME {
		m.Source = fillName("mount's source", m.Source)
	} else {
		m.Source = fill("mount's source", m.Source)
	}
	m.Target = fill("mount's target", m.Target)
	if m.VolumeOptions == nil {
		return m
	}
	m.VolumeOptions = swarmv1.Shallow(m.VolumeOptions)
	m.VolumeOptions.Labels = expandValues(m.VolumeOptions.Labels, "volume's labels", fill)
	if d := m.VolumeOptions.DriverConfig; d != nil {
		d = swarmv1.Shallow(d)
		d.Options = expandValues(d.Options, "volume driver's options", fill)
		m.VolumeOptions.DriverConfig = d
	}
	return m
}

func expandValues(of map[string]string, what string, fill func(what, text string) string) map[string]string {
	if of == nil {
		return nil
	}
	filled := make(map[string]string, len(of))
	for _, k := range slices.Sorted(maps.Keys(of)) {
		filled[k] = fill(what, of[k])
	}
	return filled
}

// shorten shortens a text for error messages.
func shorten(text string) string {
	const most = 80
	return words.Shorten(text, most)
}
