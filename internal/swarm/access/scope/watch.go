package scope

import (
	"context"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// Watch returns a client that receives only the changes of objects that u sees. local may be nil if u sees all.
func Watch(manager swarmv1.WatchClient, u *access.User, local Local) swarmv1.WatchClient {
	return watcher{manager, view{u, local}}
}

type watcher struct {
	manager swarmv1.WatchClient
	view    view
}

func (w watcher) Watch(
	ctx context.Context, r *swarmv1.WatchRequest, _ ...grpc.CallOption,
) (swarmv1.Watch_WatchClient, error) {
	stream, err := w.manager.Watch(ctx, r)
	if err != nil {
		return nil, err
	}
	return watchStream{stream, w.view}, nil
}

type watchStream struct {
	swarmv1.Watch_WatchClient
	view
}

// Recv returns the next message, which may have no events left.
func (s watchStream) Recv() (*swarmv1.WatchMessage, error) {
	message, err := s.Watch_WatchClient.Recv()
	if err != nil {
		return nil, err
	}
	events := only(message.GetEvents(), s.visibleEvent)
	return &swarmv1.WatchMessage{Version: message.GetVersion(), Events: events}, nil
}

func (v view) visibleEvent(e *swarmv1.WatchMessage_Event) *swarmv1.WatchMessage_Event {
	object := v.visibleObject(e.GetObject())
	if object == nil {
		return nil
	}
	old := v.visibleObject(e.GetOldObject())
	return &swarmv1.WatchMessage_Event{Action: e.GetAction(), Object: object, OldObject: old}
}

func (v view) visibleObject(o *swarmv1.Object) *swarmv1.Object {
	switch x := o.GetObject().(type) {
	case *swarmv1.Object_Node:
		return &swarmv1.Object{Object: &swarmv1.Object_Node{Node: v.visibleNode(x.Node)}}
	case *swarmv1.Object_Service:
		if s := v.visibleService(x.Service); s != nil {
			return &swarmv1.Object{Object: &swarmv1.Object_Service{Service: s}}
		}
	case *swarmv1.Object_Task:
		if t := v.visibleTask(x.Task); t != nil {
			return &swarmv1.Object{Object: &swarmv1.Object_Task{Task: t}}
		}
	case *swarmv1.Object_Network:
		if v.visibleNetwork(x.Network) != nil {
			return o
		}
	case *swarmv1.Object_Secret:
		if v.visibleSecret(x.Secret) != nil {
			return o
		}
	case *swarmv1.Object_Config:
		if v.visibleConfig(x.Config) != nil {
			return o
		}
	}
	return nil
}
