package oneoffcontroller

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// derive returns the spec of a one-off of s, or why it must not run.
func derive(v *store.View, s *swarmv1.Service, r *skepv1.CreateOneOffRequest) (*swarmv1.ServiceSpec, error) {
	task := proto.CloneOf(s.GetSpec().GetTask())
	c := task.GetContainer()
	if c == nil {
		return nil, refuse("%s has no containers", nameOf(s))
	}
	if err := fillTemplates(c, s); err != nil {
		return nil, err
	}
	override(c, r)
	isolate(task)
	constraints, err := constraintsFor(v, s)
	if err != nil {
		return nil, err
	}
	task.Placement = cmp.Or(task.GetPlacement(), &swarmv1.Placement{})
	task.Placement.Constraints = append(task.Placement.Constraints, constraints...)

	labels := only(s.GetSpec().GetAnnotations().GetLabels(), swarmv1.LabelStack, skeplabel.Run, skeplabel.Strategy)
	labels[skeplabel.OneOff], labels[skeplabel.VolumePolicy] = nameOf(s), string(skeplabel.VolumeWait)
	switch {
	case !slices.ContainsFunc(c.GetMounts(), writesData):
	case isStopped(v, s):
		labels[skeplabel.OneOffData] = skeplabel.DataExclusive
	case hasOwnCommand(c, s.GetSpec().GetTask().GetContainer()):
		return nil, refuse("%s", oneoff.OwnCommandMessage(nameOf(s)))
	default:
		labels[skeplabel.OneOffData] = skeplabel.DataShared // the node compares the command with the image's
	}
	name := store.OneOffPrefix(nameOf(s)) + randomid.New()[:8]
	job := &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}
	return &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name, Labels: labels}, Task: task,
		Mode:     &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: job},
		Endpoint: &swarmv1.EndpointSpec{Mode: swarmv1.EndpointSpec_DNSRR}, // it needs no virtual IP
	}, nil
}

var (
	nameTemplate = regexp.MustCompile(`\{\{ *\.Service\.Name *\}\}`)
	slotTemplate = regexp.MustCompile(`\{\{ *\.Task\.Slot *\}\}`)
	// otherTemplate matches the templates that would get another value in a one-off than in its service.
	otherTemplate = regexp.MustCompile(`\{\{.*\.(Service|Slot)\b`)
)

// fillTemplates gives a one-off the variables and the volumes of the first replica of s.
func fillTemplates(c *swarmv1.ContainerSpec, s *swarmv1.Service) error {
	fill := func(text string) string {
		text = nameTemplate.ReplaceAllLiteralString(text, nameOf(s))
		return slotTemplate.ReplaceAllLiteralString(text, strconv.FormatUint(localvolume.FirstSlot(s), 10))
	}
	for i := range c.Env {
		c.Env[i] = fill(c.Env[i])
	}
	for _, m := range c.GetMounts() {
		isPerNode := tasks.IsGlobal(s) && slotTemplate.MatchString(m.GetSource())
		m.Source, m.Target = fill(m.GetSource()), fill(m.GetTarget())
		if isPerNode || otherTemplate.MatchString(m.GetSource()) {
			return refuse("the template in the mount at %s would lead to other data; use docker exec", m.GetTarget())
		}
		if options := m.GetVolumeOptions().GetDriverConfig().GetOptions(); options != nil {
			for key, value := range options {
				options[key] = fill(value)
			}
		}
	}
	return nil
}

// override applies a request. As with Compose, another entrypoint does not get the service's arguments.
func override(c *swarmv1.ContainerSpec, r *skepv1.CreateOneOffRequest) {
	if len(r.GetEntrypoint()) > 0 {
		c.Command, c.Args = r.GetEntrypoint(), nil
	}
	if len(r.GetCommand()) > 0 {
		c.Args = r.GetCommand()
	}
	for _, variable := range r.GetEnv() {
		name, _, _ := strings.Cut(variable, "=")
		c.Env = slices.DeleteFunc(c.Env, func(old string) bool { return strings.HasPrefix(old+"=", name+"=") })
		c.Env = append(c.Env, strings.ReplaceAll(variable, "{{", `{{"{{"}}`)) // it is no template
	}
	c.User, c.Dir = cmp.Or(r.GetUser(), c.GetUser()), cmp.Or(r.GetDir(), c.GetDir())
	c.Tty, c.OpenStdin = r.GetTty(), true
}

// isolate removes what would let a one-off take a replica's clients or its room, or be judged like one.
func isolate(task *swarmv1.TaskSpec) {
	c := task.GetContainer()
	c.Hostname = "" // other containers resolve it
	c.Labels = only(c.GetLabels(), swarmv1.LabelStack, skeplabel.Socket)
	c.Healthcheck = &swarmv1.HealthConfig{Test: []string{"NONE"}}
	for _, network := range task.GetNetworks() {
		network.Aliases, network.Addresses = nil, nil
	}
	if reserved := task.GetResources().GetReservations(); reserved != nil {
		reserved.NanoCpus, reserved.MemoryBytes = 0, 0
	}
	task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
	task.LogDriver = &swarmv1.Driver{Name: "none"} // a dump must neither fill the disk, nor reach those who read logs
}

func only(labels map[string]string, names ...string) map[string]string {
	kept := map[string]string{}
	for _, name := range names {
		if value, found := labels[name]; found {
			kept[name] = value
		}
	}
	return kept
}

func writesData(m *swarmv1.Mount) bool {
	isNamedVolume := m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != ""
	return localvolume.IsWritableBind(m) || isNamedVolume && !m.GetReadonly()
}

// hasOwnCommand reports whether c would start the program of service. Entrypoints of images put that program in front
// of arguments that begin with an option.
func hasOwnCommand(c, service *swarmv1.ContainerSpec) bool {
	if slices.Equal(c.GetCommand(), service.GetCommand()) && oneoff.HasOnlyOptions(c.GetArgs()) {
		return true
	}
	own := slices.Concat(service.GetCommand(), service.GetArgs())
	return slices.Equal(slices.Concat(c.GetCommand(), c.GetArgs()), own) ||
		oneoff.Repeats(c.GetCommand(), c.GetArgs(), own) || oneoff.Repeats(c.GetCommand(), c.GetArgs(), service.GetArgs())
}

// isStopped reports whether s is a job or has no replicas, and neither it nor a one-off of it has a task that may run.
func isStopped(v *store.View, s *swarmv1.Service) bool {
	if s.GetSpec().GetGlobal() != nil || s.GetSpec().GetReplicated().GetReplicas() > 0 {
		return false
	}
	for t := range v.Tasks.Unordered() { // a task outlives its service while it stops
		service := cmp.Or(skeplabel.OneOffOf(t.GetServiceAnnotations()), t.GetServiceAnnotations().GetName())
		if service == nameOf(s) && (tasks.Active(t) || tasks.Occupies(t)) {
			return false
		}
	}
	return true
}
