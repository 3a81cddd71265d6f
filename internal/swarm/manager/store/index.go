package store

import (
	"hash/maphash"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Index numbers. All kinds have the index of names, which comes first.
const (
	indexName = iota
	firstIndex
)

const (
	nodeHostname = firstIndex + iota
	nodeRole
	nodeMembership
	nodeState
)

const (
	serviceNetwork = firstIndex + iota
	serviceSecret
	serviceConfig
)

const (
	taskService = firstIndex + iota
	taskNode
	taskNetwork
)

const resourceKind = firstIndex

const (
	volumeGroup = firstIndex + iota
	volumeDriver
)

// newSchema returns a schema with the index of names and the given ones, in their order.
func newSchema[T Object](seed maphash.Seed, unique bool, own ...index[T]) *schema[T] {
	name := index[T]{many: func(o T, into []key) []key {
		if name := Annotations(o).GetName(); unique && name != "" {
			into = append(into, key{text: strings.ToLower(name)})
		}
		return into
	}}
	return &schema[T]{seed: seed, unique: unique, indexes: append([]index[T]{name}, own...)}
}

// counting makes tables with this schema count their objects by class.
func (s *schema[T]) counting(class func(T) (key, bool)) *schema[T] {
	s.class = class
	return s
}

func newView() *View {
	seed := maphash.MakeSeed()
	return &View{
		Nodes: Nodes{newTable(newSchema(seed, false,
			single(func(n *swarmv1.Node) key { return key{text: n.GetDescription().GetHostname()} }),
			numbered(swarmv1.NodeRole_WORKER, func(n *swarmv1.Node) swarmv1.NodeRole { return n.GetRole() }),
			numbered(swarmv1.NodeSpec_ACCEPTED, func(n *swarmv1.Node) swarmv1.NodeSpec_Membership { return n.GetSpec().GetMembership() }),
			numbered(swarmv1.NodeStatus_READY, func(n *swarmv1.Node) swarmv1.NodeStatus_State { return n.GetStatus().GetState() }),
		))},
		Services: Services{Named[*swarmv1.Service]{newTable(newSchema(seed, true,
			several(func(s *swarmv1.Service, into []key) []key {
				return networksOf(s.GetSpec().GetNetworks(), networksOf(s.GetSpec().GetTask().GetNetworks(), into))
			}),
			several(func(s *swarmv1.Service, into []key) []key { return secretsOf(s.GetSpec().GetTask(), into) }),
			several(func(s *swarmv1.Service, into []key) []key { return configsOf(s.GetSpec().GetTask(), into) }),
		))}},
		Tasks: Tasks{newTable(newSchema(seed, false,
			index[*swarmv1.Task]{one: func(t *swarmv1.Task) key { return key{text: t.GetServiceId()} }, position: (*swarmv1.Task).GetSlot},
			index[*swarmv1.Task]{one: func(t *swarmv1.Task) key { return key{text: t.GetNodeId()} }, hasFrequent: true},
			several(func(t *swarmv1.Task, into []key) []key {
				for _, a := range t.GetNetworks() {
					into = append(into, key{text: a.GetNetwork().GetId()})
				}
				return networksOf(t.GetSpec().GetNetworks(), into)
			}),
		).counting(classOfTask))},
		Networks: Named[*swarmv1.Network]{newTable(newSchema[*swarmv1.Network](seed, true))},
		Clusters: Named[*swarmv1.Cluster]{newTable(newSchema[*swarmv1.Cluster](seed, true))},
		Secrets:  Named[*swarmv1.Secret]{newTable(newSchema[*swarmv1.Secret](seed, true))},
		Configs:  Named[*swarmv1.Config]{newTable(newSchema[*swarmv1.Config](seed, true))},
		Resources: Resources{Named[*swarmv1.Resource]{newTable(newSchema(seed, true,
			single(func(r *swarmv1.Resource) key { return key{text: r.GetKind()} }),
		))}},
		Extensions: Named[*swarmv1.Extension]{newTable(newSchema[*swarmv1.Extension](seed, true))},
		Volumes: Volumes{Named[*swarmv1.Volume]{newTable(newSchema(seed, true,
			single(func(v *swarmv1.Volume) key { return key{text: v.GetSpec().GetGroup()} }),
			single(func(v *swarmv1.Volume) key { return key{text: v.GetSpec().GetDriver().GetName()} }),
		))}},
	}
}

func single[T Object](of func(o T) key) index[T] { return index[T]{one: of} }

func several[T Object](of func(o T, into []key) []key) index[T] { return index[T]{many: of} }

// numbered returns an index by a number of which one value is far more frequent than the others.
func numbered[T Object, N ~int32](frequent N, of func(o T) N) index[T] {
	return index[T]{
		one:         func(o T) key { return key{number: uint64(of(o))} },
		frequent:    key{number: uint64(frequent)},
		hasFrequent: true,
	}
}

func networksOf(attachments []*swarmv1.NetworkAttachmentConfig, into []key) []key {
	for _, a := range attachments {
		into = append(into, key{text: a.GetTarget()})
	}
	return into
}

func secretsOf(spec *swarmv1.TaskSpec, into []key) []key {
	for _, r := range spec.GetContainer().GetSecrets() {
		into = append(into, key{text: r.GetSecretId()})
	}
	return into
}

func configsOf(spec *swarmv1.TaskSpec, into []key) []key {
	for _, r := range spec.GetContainer().GetConfigs() {
		into = append(into, key{text: r.GetConfigId()})
	}
	return into
}
