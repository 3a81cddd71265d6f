package labelset

import (
	"maps"
	"reflect"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

func TestShare_keepsAllLabels(t *testing.T) {
	keys := append([]string{"", "app", "com.docker.swarm.task"}, ownKeys[:]...)
	drawn := rapid.MapOfN(rapid.SampledFrom(keys), rapid.SampledFrom([]string{"", "a", "b"}), 3, len(keys))
	longtest.Check(t, func(t *rapid.T) {
		var table Table
		all := rapid.SliceOf(drawn).Draw(t, "labels")
		sets := make([]Set, len(all))
		for i, labels := range all {
			sets[i] = table.Share(maps.Clone(labels))
		}
		for i, labels := range all {
			for _, key := range keys {
				want, wantSet := labels[key]
				if got, isSet := sets[i].Lookup(key); got != want || isSet != wantSet {
					t.Fatalf("label %q of %v: got %q, %t", key, labels, got, isSet)
				}
			}
		}
	})
}

func taskLabels(service, task string) map[string]string {
	return map[string]string{"service": service, ownKeys[0]: "n" + task, ownKeys[1]: task, ownKeys[2]: "web." + task}
}

func TestShare_givesReplicasOneMap(t *testing.T) {
	var table Table
	a, b := table.Share(taskLabels("web", "1")), table.Share(taskLabels("web", "2"))
	if reflect.ValueOf(a.common).Pointer() != reflect.ValueOf(b.common).Pointer() {
		t.Error("two replicas have a map each")
	}
	for i := range 3 * maxShared {
		table.Share(taskLabels(strconv.Itoa(i), "1"))
	}
	if len(table.byHash) > maxShared {
		t.Errorf("the table keeps %d maps, want at most %d", len(table.byHash), maxShared)
	}
}
