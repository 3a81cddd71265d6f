package managers

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/stats"
)

// rpcTraffic counts the bytes of the gRPC messages that simulated nodes send and receive. It is a stats.Handler.
type rpcTraffic struct {
	mu    sync.Mutex
	bytes map[string]int // by method, such as Networks/Follow; guarded by mu
}

type methodKey struct{}

func (*rpcTraffic) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (*rpcTraffic) HandleConn(context.Context, stats.ConnStats) {}

func (*rpcTraffic) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	name := info.FullMethodName
	return context.WithValue(ctx, methodKey{}, name[strings.LastIndex(name, ".")+1:])
}

func (t *rpcTraffic) HandleRPC(ctx context.Context, event stats.RPCStats) {
	var size int
	switch event := event.(type) {
	case *stats.InPayload:
		size = event.WireLength
	case *stats.OutPayload:
		size = event.WireLength
	default:
		return
	}
	method, _ := ctx.Value(methodKey{}).(string)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes[method] += size
}

func (t *rpcTraffic) read() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.bytes)
}

// recordTraffic records the traffic for each task: all of it, and that of each method with at least a hundredth. The
// rest is mostly headers, and the managers' requests to engines.
func (l *load) recordTraffic(before, after counters) {
	record := func(what string, bytes int) { l.record(what, float64(bytes)/float64(l.tasks)/1024, "KiB", false) }
	all := int(after.traffic - before.traffic)
	record("on the wire between managers and nodes, for each task", all)
	for _, method := range slices.Sorted(maps.Keys(after.byMethod)) {
		if bytes := after.byMethod[method] - before.byMethod[method]; bytes >= all/100 {
			record("of that, messages of "+method, bytes)
		}
	}
}
