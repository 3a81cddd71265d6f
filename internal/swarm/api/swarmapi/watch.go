package swarmapi

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// leaderPollInterval is the interval between polls of the managers' status, which the watch does not
// report.
const leaderPollInterval = time.Second

// allChanges selects all changes of a kind of object in a watch.
const allChanges = swarmv1.WatchActionKind_WATCH_ACTION_CREATE | swarmv1.WatchActionKind_WATCH_ACTION_UPDATE | swarmv1.WatchActionKind_WATCH_ACTION_REMOVE

// object is the part that all swarm objects have in common.
type object interface {
	GetId() string
	GetMeta() *swarmv1.Meta
}

// watchedKinds are the kinds of objects in the stream.
var watchedKinds = []string{"node", "service", "task", "network", "secret", "config"}

// watch streams a JSON object for each object of the swarm, then {"Complete":true}, and then one for each
// change. It ends when this node is no longer a manager, or when the client reads too slowly.
func (s *Router) watch(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stream, err := s.startWatch(ctx)
	if err != nil {
		return err
	}
	out := &watchWriter{w: w, json: newJSONWriter(), managers: map[string]*swarmv1.ManagerStatus{}}
	if err := s.withManager(func(c call, _ http.ResponseWriter, _ *http.Request) error { return out.all(c) })(w, r, vars); err != nil {
		if out.begun {
			panic(http.ErrAbortHandler) // only an aborted connection shows the client that objects are missing
		}
		return err
	}
	messages := make(chan *swarmv1.WatchMessage)
	go receive(ctx, stream, messages)
	defer func() {
		cancel()
		for range messages { // wait for the goroutine to end
		}
	}()
	return s.passChanges(ctx, out, messages)
}

// startWatch returns a stream with all changes from now on. Changes during the lists follow them.
func (s *Router) startWatch(ctx context.Context) (swarmv1.Watch_WatchClient, error) {
	client, err := s.node.Watch(ctx)
	if err != nil {
		return nil, err
	}
	request := &swarmv1.WatchRequest{}
	for _, kind := range watchedKinds {
		request.Entries = append(request.Entries, &swarmv1.WatchRequest_WatchEntry{Kind: kind, Action: allChanges})
	}
	stream, err := client.Watch(ctx, request)
	if err != nil {
		return nil, err
	}
	_, err = stream.Recv() // the first message shows that the watch has started
	return stream, err
}

// receive passes messages on until the stream ends or ctx is done, and then closes the channel.
func receive(ctx context.Context, stream swarmv1.Watch_WatchClient, messages chan<- *swarmv1.WatchMessage) {
	defer close(messages)
	for {
		message, err := stream.Recv()
		if err != nil {
			return
		}
		select {
		case messages <- message:
		case <-ctx.Done():
			return
		}
	}
}

// passChanges sends changes until the watch ends or the client disconnects.
func (s *Router) passChanges(ctx context.Context, out *watchWriter, messages <-chan *swarmv1.WatchMessage) error {
	tick := time.NewTicker(leaderPollInterval)
	defer tick.Stop()
	for {
		select {
		case message, more := <-messages:
			if !more {
				return nil
			}
			for _, change := range message.GetEvents() {
				out.change(change)
			}
		case <-tick.C:
			all, err := s.listManagers(ctx)
			out.updateManagers(all) // without a leader, their last status stays
			if stale := err != nil; stale != out.stale {
				out.stale = stale
				out.line(watchLine{Stale: &stale})
			}
		}
		if out.flush() != nil {
			return nil // the client has disconnected
		}
	}
}

func (s *Router) listManagers(ctx context.Context) ([]*swarmv1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	control, err := s.node.Control(ctx)
	if err != nil {
		return nil, err
	}
	all, err := control.ListNodes(ctx, &swarmv1.ListNodesRequest{Filters: &swarmv1.ListNodesRequest_Filters{Roles: []swarmv1.NodeRole{swarmv1.NodeRole_MANAGER}}})
	return all.GetNodes(), err
}

// watchWriter writes the lines of a watch.
type watchWriter struct {
	w        http.ResponseWriter
	json     *jsonWriter
	begun    bool                              // the response has started
	stale    bool                              // as sent last
	err      error                             // of the last write
	managers map[string]*swarmv1.ManagerStatus // by node ID, as sent last
}

// all writes all objects. Services come before their tasks.
func (o *watchWriter) all(c call) error {
	for _, list := range []func() error{
		func() error {
			all, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{})
			return writeObjects(o, all.GetNodes(), err)
		},
		func() error {
			all, err := c.control.ListNetworks(c.ctx, &swarmv1.ListNetworksRequest{})
			return writeObjects(o, all.GetNetworks(), err)
		},
		func() error {
			all, err := c.control.ListSecrets(c.ctx, &swarmv1.ListSecretsRequest{})
			return writeObjects(o, all.GetSecrets(), err)
		},
		func() error {
			all, err := c.control.ListConfigs(c.ctx, &swarmv1.ListConfigsRequest{})
			return writeObjects(o, all.GetConfigs(), err)
		},
		func() error {
			all, err := c.control.ListServices(c.ctx, &swarmv1.ListServicesRequest{})
			return writeObjects(o, all.GetServices(), err)
		},
		func() error {
			all, err := c.control.ListTasks(c.ctx, &swarmv1.ListTasksRequest{})
			return writeObjects(o, all.GetTasks(), err)
		},
	} {
		if err := list(); err != nil {
			return err
		}
	}
	o.line(watchLine{Complete: true})
	return o.flush()
}

// writeObjects writes a list unless there was an error, which it returns.
func writeObjects[T object](o *watchWriter, all []T, err error) error {
	for _, one := range all {
		o.object(one)
	}
	return err
}

// object writes one object.
func (o *watchWriter) object(about object) {
	switch x := about.(type) {
	case *swarmv1.Node:
		o.node(x)
	case *swarmv1.Network:
		if _, hidden := x.GetSpec().GetAnnotations().GetLabels()[convert.LabelPredefined]; !hidden {
			shown := convert.Network(x).Network
			o.line(watchLine{Network: &shown})
		}
	case *swarmv1.Secret:
		if !isFormer(x.GetSpec().GetAnnotations()) {
			o.line(watchLine{Secret: compactSecret(x)})
		}
	case *swarmv1.Config:
		if !isFormer(x.GetSpec().GetAnnotations()) {
			o.line(watchLine{Config: compactConfig(x)})
		}
	case *swarmv1.Service:
		if !skeplabel.IsOneOff(x) { // as in lists
			o.line(watchLine{Service: compactService(x)})
		}
	case *swarmv1.Task:
		o.line(watchLine{Task: compactTask(x)})
	}
}

// isFormer reports whether a secret or config only keeps the former content of another one, which lists
// omit, too.
func isFormer(a *swarmv1.Annotations) bool { return a.GetLabels()[skeplabel.FormerOf] != "" }

// change writes what has become of an object.
func (o *watchWriter) change(c *swarmv1.WatchMessage_Event) {
	kind, about := kindOf(c.GetObject())
	if about == nil {
		return
	}
	if c.GetAction() == swarmv1.WatchActionKind_WATCH_ACTION_REMOVE {
		delete(o.managers, about.GetId())
		o.line(watchLine{Removed: &wire.Removal{Type: kind, ID: about.GetId()}})
		return
	}
	if n, ok := about.(*swarmv1.Node); ok && n.GetRole() == swarmv1.NodeRole_MANAGER {
		n.ManagerStatus = o.managers[n.GetId()] // it is not stored with the node
	}
	o.object(about)
}

// kindOf returns an object of a watch and its kind, or nil for kinds that clients do not see.
func kindOf(o *swarmv1.Object) (kind string, about object) {
	switch x := o.GetObject().(type) {
	case *swarmv1.Object_Node:
		return "node", x.Node
	case *swarmv1.Object_Network:
		return "network", x.Network
	case *swarmv1.Object_Secret:
		return "secret", x.Secret
	case *swarmv1.Object_Config:
		return "config", x.Config
	case *swarmv1.Object_Service:
		return "service", x.Service
	case *swarmv1.Object_Task:
		return "task", x.Task
	}
	return "", nil
}

// updateManagers writes the managers whose status has changed.
func (o *watchWriter) updateManagers(all []*swarmv1.Node) {
	for _, n := range all {
		if !proto.Equal(n.GetManagerStatus(), o.managers[n.GetId()]) {
			o.node(n)
		}
	}
}

func (o *watchWriter) node(n *swarmv1.Node) {
	if m := n.GetManagerStatus(); m != nil {
		o.managers[n.GetId()] = m
	}
	o.line(watchLine{Node: compactNode(n)})
}

// line adds a line, and sends what has gathered if that is much.
func (o *watchWriter) line(l watchLine) {
	if o.err != nil {
		return
	}
	if o.err = o.json.value(l); o.err != nil {
		return
	}
	o.json.WriteByte('\n')
	if o.json.Len() >= listChunkSize {
		o.err = o.send()
	}
}

func (o *watchWriter) send() error {
	if !o.begun {
		o.begun = true
		o.w.Header().Set("Content-Type", "application/jsonl")
		o.w.WriteHeader(http.StatusOK)
	}
	_, err := o.json.WriteTo(o.w)
	return err
}

func (o *watchWriter) flush() error {
	if o.err != nil || o.json.Len() == 0 {
		return o.err
	}
	if o.err = o.send(); o.err == nil {
		o.err = http.NewResponseController(o.w).Flush()
	}
	return o.err
}
