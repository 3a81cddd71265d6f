package networkdb

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestFollow_sendsALargeStateInSmallParts(t *testing.T) {
	const tasks = 5000
	objects := []store.Object{overlay("red"), overlay("blue"), node("n1")}
	for i := range tasks {
		objects = append(objects, task(fmt.Sprint("t", i), "n1", running, "red", "blue"))
	}
	f := startManager(t, hasLeader, objects...).follow("n1", "", replica{})
	parts, members := 0, 0
	for more := true; more; parts++ {
		m := f.next()
		more = m.GetMore()
		if size := proto.Size(m); size > 64<<10 {
			t.Errorf("part %d has %d bytes, want at most 64 KiB", parts, size)
		}
		if (m.GetEpoch() != "") != (parts == 0) {
			t.Errorf("part %d: epoch %q, more %t", parts, m.GetEpoch(), more)
		}
		for _, u := range m.GetNetworks() {
			members += len(u.GetMembers())
		}
	}
	if parts < 3 || members != 2*tasks {
		t.Errorf("got %d members in %d parts, want %d in several", members, parts, 2*tasks)
	}
}
