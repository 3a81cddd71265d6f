package template

import (
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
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
	see := NewContext(t, n)
	filled, err := expandAll(c, func(what, text string) (string, error) {
		out, err := run(what, text, see, nil)
		return string(out), err
	})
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
	filled, err := run("hostname", name, NewContext(t, n), nil)
	if err != nil {
		return ""
	}
	return string(filled)
}

// Fill returns the value of a template for the given data.
func Fill(text string, data Context) (string, error) {
	filled, err := run("template", text, data, nil)
	return string(filled), err
}

// Check validates the templates in a task's spec, including that their fields exist.
func Check(spec *swarmv1.TaskSpec) error {
	c := spec.GetContainer()
	if !hasTemplates(c) {
		return nil
	}
	_, err := expandAll(c, func(what, text string) (string, error) {
		_, err := compile(what, text, new(budget), nil)
		return text, err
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

// expandAll returns a copy of a container spec in which replace was applied to every text with a
// template. It stops at the first error.
func expandAll(c *swarmv1.ContainerSpec, replace func(what, text string) (string, error)) (*swarmv1.ContainerSpec, error) {
	var failed error
	fill := func(what, text string) string {
		if failed != nil || !isTemplate(text) {
			return text
		}
		filled, err := replace(what, text)
		if err != nil {
			failed = fmt.Errorf("the template %q of the %s: %w", shorten(text), what, err)
		}
		return filled
	}
	c = swarmv1.Shallow(c)
	c.Hostname = fill("hostname", c.Hostname)
	env := make([]string, len(c.Env))
	for i, e := range c.Env {
		env[i] = fill("environment", e)
	}
	c.Env = env
	mounts := make([]*swarmv1.Mount, len(c.Mounts))
	for i, m := range c.Mounts {
		mounts[i] = expandMount(m, fill)
	}
	c.Mounts = mounts
	return c, failed
}

func expandMount(m *swarmv1.Mount, fill func(what, text string) string) *swarmv1.Mount {
	m = swarmv1.Shallow(m)
	m.Source = fill("mount's source", m.Source)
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
	for k, v := range of {
		filled[k] = fill(what, v)
	}
	return filled
}

// shorten shortens a text for error messages.
func shorten(text string) string {
	const most = 80
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
