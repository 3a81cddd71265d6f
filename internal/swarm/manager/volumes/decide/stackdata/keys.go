package stackdata

import (
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// KeysOf returns volumestatus.StackVolume.Keys for the data that some services of one stack mount, by its names.
func KeysOf(services []*swarmv1.Service) map[string][]string {
	keys := map[string][]string{}
	for _, s := range services {
		prefix := records.StackOf(s) + "_"
		service := strings.TrimPrefix(records.NameOf(s), prefix)
		for _, v := range s.GetAnonymousVolumes() {
			keys[v.GetName()] = []string{volumestatus.MountKey(service, v.GetReplica(), v.GetTarget())}
		}
		replicas := map[string]int{} // by the path in the container
		for _, u := range usesOf(s) {
			if u.Target != "" {
				continue
			}
			if name, isOwn := strings.CutPrefix(u.Name, prefix); isOwn {
				keys[u.Name] = lists.AppendNew(keys[u.Name], volumestatus.NameKey(name))
			}
			replicas[u.ContainerPath]++
			keys[u.Name] = append(keys[u.Name], volumestatus.MountKey(service, strconv.Itoa(replicas[u.ContainerPath]), u.ContainerPath))
		}
	}
	return keys
}

// NamesByKeys turns the result of KeysOf around, for some names.
func NamesByKeys(keys map[string][]string, names []string) map[string]string {
	byKey := map[string]string{}
	for _, name := range names {
		for _, key := range keys[name] {
			byKey[key] = name
		}
	}
	return byKey
}
