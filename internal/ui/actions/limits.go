package actions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/ui/model"
)

// resources are the limits and reservations of a task: CPUs in billionths, and memory in bytes. 0 means none.
type resources struct{ cpuLimit, memoryLimit, cpuReservation, memoryReservation int64 }

// resourceField is the field for one number of resources.
type resourceField struct {
	name, label, path string // path is below TaskTemplate.Resources
	isMemory          bool
	least             int64 // with less, managers refuse the service or engines its containers
	value             *int64
}

func (r *resources) fields() []resourceField {
	return []resourceField{
		{"cpu-limit", "CPU limit", "Limits.NanoCPUs", false, 1e7, &r.cpuLimit},
		{"memory-limit", "Memory limit", "Limits.MemoryBytes", true, 6 << 20, &r.memoryLimit},
		{"cpu-reservation", "CPU reservation", "Reservations.NanoCPUs", false, 1e6, &r.cpuReservation},
		{"memory-reservation", "Memory reservation", "Reservations.MemoryBytes", true, 4 << 20, &r.memoryReservation},
	}
}

func resourcesOf(spec *swarm.ServiceSpec) (r resources) {
	all := cmp.Or(spec.TaskTemplate.Resources, &swarm.ResourceRequirements{})
	if l := all.Limits; l != nil {
		r.cpuLimit, r.memoryLimit = l.NanoCPUs, l.MemoryBytes
	}
	if l := all.Reservations; l != nil {
		r.cpuReservation, r.memoryReservation = l.NanoCPUs, l.MemoryBytes
	}
	return r
}

func editLimits(ctx context.Context, t *target) (*plan, error) {
	p, s, err := t.editPlan(ctx, "Limits")
	if err != nil || p.Refused != "" {
		return p, err
	}
	old := resourcesOf(&s.Spec)
	nodes := acceptingNodes(t.view, constraintsOf(&s.Spec))
	p.Base, p.Warn = fingerprint(fmt.Sprint(old)), stackWarning(s.Spec.Labels)
	p.Effects = append([]string{
		"A task cannot use more than its limits, and starts only on a node that has room for its reservations. " +
			"An empty field means none.",
		capacityText(nodes),
	}, editEffects(t.view, s.Service)...)
	for _, f := range old.fields() {
		p.Fields = append(p.Fields, field{
			Name: f.name, Label: f.label, Type: "text", Value: f.format(*f.value), Hint: "Such as " + f.example() + ".",
			Optional: true, Half: true,
		})
	}
	p.risks = func(form url.Values) []string {
		next, changes, err := parseResources(form, old)
		if err != nil || len(changes) == 0 {
			return nil
		}
		return t.resourceRisks(ctx, nodes, s.ID, next)
	}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		_, changes, err := parseResources(form, old)
		if err != nil || len(changes) == 0 {
			return nil, err
		}
		return t.edit(ctx, s, changes)
	}
	return p, nil
}

// parseResources returns the resources in a form, and how they differ from old.
func parseResources(form url.Values, old resources) (resources, edits, error) {
	next, changes := old, edits{}
	for _, f := range next.fields() {
		n, ok := f.parse(strings.TrimSpace(form.Get(f.name)))
		switch {
		case !ok:
			return old, nil, invalid("%s: write a number such as %s, or nothing", f.label, f.example())
		case n == *f.value:
		case n > 0 && n < f.least:
			return old, nil, invalid("%s: it must be at least %s", f.label, f.format(f.least))
		default:
			*f.value, changes["TaskTemplate.Resources."+f.path] = n, n
		}
	}
	if len(changes) > 0 && next.memoryLimit > 0 && next.memoryReservation > next.memoryLimit {
		return old, nil, invalid("the memory reservation must not be larger than the memory limit")
	}
	return next, changes, nil
}

func (f resourceField) example() string {
	if f.isMemory {
		return "512MiB or 2GiB"
	}
	return "0.5 or 2"
}

// format returns a number without rounding it, so that a field that is not edited changes nothing.
func (f resourceField) format(n int64) string {
	switch {
	case n == 0:
		return ""
	case !f.isMemory:
		return strconv.FormatFloat(float64(n)/1e9, 'f', -1, 64)
	case n%units.GiB == 0:
		return fmt.Sprintf("%dGiB", n/units.GiB)
	case n%units.MiB == 0:
		return fmt.Sprintf("%dMiB", n/units.MiB)
	}
	return strconv.FormatInt(n, 10)
}

// maxResource is more than any machine has, and is exact as a float64.
const maxResource = 1 << 53

func (f resourceField) parse(text string) (n int64, ok bool) {
	if text == "" {
		return 0, true
	}
	if f.isMemory {
		n, err := units.RAMInBytes(text)
		return n, err == nil && n >= 0 && n <= maxResource
	}
	cpus, err := strconv.ParseFloat(text, 64)
	return int64(math.Round(cpus * 1e9)), err == nil && cpus >= 0 && cpus*1e9 <= maxResource
}

// capacityText lists the sizes of nodes.
func capacityText(nodes []*model.Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, fmt.Sprintf("%s (%.4g CPUs, %s)", n.Name, n.CPUs, units.BytesSize(float64(n.Memory))))
	}
	return "Available nodes that meet its constraints: " + cmp.Or(list(all), "none") + "."
}

// resourceRisks says why the tasks of a service would not run with other resources.
func (t *target) resourceRisks(ctx context.Context, nodes []*model.Node, serviceID string, next resources) (risks []string) {
	answer, err := t.api.FitWith(ctx, serviceID, next.cpuReservation, next.memoryReservation)
	if err != nil && !errors.Is(err, skepclient.ErrNoRoute) {
		risks = append(risks, "The managers cannot be asked whether the tasks would fit: "+sentenceOf(err))
	}
	if answer.Waiting > 0 {
		risks = append(risks, "With these reservations, "+words.Count(answer.Waiting, "task")+" would find no node and wait.")
	}
	small := slices.DeleteFunc(slices.Clone(nodes), func(n *model.Node) bool {
		return n.CPUs == 0 || n.CPUs >= float64(next.cpuLimit)/1e9
	})
	if len(small) > 0 {
		risks = append(risks, "The CPU limit is more than "+list(nodeNames(small))+choose(len(small), " has", " have")+
			". Docker refuses such containers.")
	}
	return risks
}
