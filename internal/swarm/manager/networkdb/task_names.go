package networkdb

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// taskNames counts the tasks of one service that were given each name.
//
// A service answers to these names besides those of its spec. During an update, and after a failed one, the tasks
// of the earlier spec still serve, and their clients ask for the earlier names in the earlier networks.
type taskNames map[networkName]int

// networkName is a name of a service in a network. An empty alias stands for the service's own name.
type networkName struct{ network, alias string }

// countNames adds by, 1 or -1, to the counts of a task's names. It reports whether the task's service has gained or
// lost a name. Tasks that are to stop do not count: on a node that is down, they would keep a name for days.
func (b *networkState) countNames(t *swarmv1.Task, endpoints []endpoint, by int) (changed bool) {
	service := t.GetServiceId()
	if service == "" || len(endpoints) == 0 || !tasks.Kept(t) {
		return false
	}
	names := b.taskNames[service]
	if names == nil {
		names = taskNames{}
		b.taskNames[service] = names
	}
	before := len(names)
	for _, at := range endpoints {
		if at.ingress {
			continue
		}
		names.count(networkName{network: at.network}, by)
		for _, alias := range at.aliases {
			names.count(networkName{at.network, alias}, by)
		}
	}
	if len(names) == 0 {
		delete(b.taskNames, service)
	}
	return len(names) != before
}

func (names taskNames) count(name networkName, by int) {
	names[name] += by
	if names[name] == 0 {
		delete(names, name)
	}
}

// addTo completes the aliases of a service, by network ID, with the networks and aliases that only its tasks have.
func (names taskNames) addTo(in map[string][]string) {
	for name := range names {
		aliases := in[name.network]
		if name.alias != "" && !slices.Contains(aliases, name.alias) {
			aliases = append(slices.Clone(aliases), name.alias)
			slices.Sort(aliases) // the map's order must not look like a change
		}
		in[name.network] = aliases
	}
}
