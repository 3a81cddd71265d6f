package reported

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestDropUnknown_leavesWhatTheRaftLogCanDecode(t *testing.T) {
	want := &swarmv1.NodeDescription{Hostname: "n1", Engine: &swarmv1.EngineDescription{
		Labels: map[string]string{"disk": "ssd"}, Plugins: []*swarmv1.PluginDescription{{Type: "Log"}},
	}}
	sent := proto.CloneOf(want)
	// Field 1 of each is a string.
	number := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 7)
	for _, m := range []proto.Message{sent, sent.GetEngine(), sent.GetEngine().GetPlugins()[0]} {
		m.ProtoReflect().SetUnknown(number)
	}
	wire, _ := proto.Marshal(sent)
	got := &swarmv1.NodeDescription{}
	if err := proto.Unmarshal(wire, got); err != nil {
		t.Fatal(err)
	}
	stored, _ := got.MarshalVT()
	if new(swarmv1.NodeDescription).UnmarshalVT(stored) == nil {
		t.Error("the decoder of the log accepts a wrong wire type, so the reason for DropUnknown is outdated")
	}
	DropUnknown(got)
	if !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	DropUnknown((*swarmv1.NodeDescription)(nil))
}

func TestLimiter_limitsEachNodeByItself(t *testing.T) {
	var l Limiter
	allowed := func(node string, now time.Time) (writes int) {
		for writes <= burst/minWrite && l.Allow(node, 1, now) == nil {
			writes++
		}
		return writes
	}
	now := time.Now()
	for _, node := range []string{"n1", "n2"} {
		if got := allowed(node, now); got != burst/minWrite {
			t.Errorf("%s may write %d times at once, want %d", node, got, burst/minWrite)
		}
	}
	if got := allowed("n1", now.Add(time.Second)); got != bytesPerSecond/minWrite {
		t.Errorf("got %d more writes after a second, want %d", got, bytesPerSecond/minWrite)
	}
}

func TestLimiter_forgetsIdleNodes(t *testing.T) {
	var l Limiter
	now := time.Now()
	for i := range 3 * minPrune {
		if err := l.Allow(fmt.Sprint(i), 1, now.Add(time.Duration(i)*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if len(l.fullAt) > minPrune {
		t.Errorf("got %d entries, want at most %d", len(l.fullAt), minPrune)
	}
}
