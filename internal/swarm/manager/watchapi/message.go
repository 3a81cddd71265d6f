package watchapi

import (
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// isPrivate reports whether an object is one of skep's private records.
func isPrivate(o store.Object) bool {
	secret, isSecret := o.(*swarmv1.Secret)
	return isSecret && resource.IsPrivate(secret.GetSpec())
}

// eventOf returns an event in the form for clients, without secrets.
func eventOf(e store.Event, old bool) *swarmv1.WatchMessage_Event {
	event := &swarmv1.WatchMessage_Event{Action: actionOf(e.Action), Object: objectOf(withoutKeys(e.Object))}
	if old && e.Old != nil {
		event.OldObject = objectOf(withoutKeys(e.Old))
	}
	return event
}

func objectOf(o store.Object) *swarmv1.Object {
	switch o := o.(type) {
	case *swarmv1.Node:
		return &swarmv1.Object{Object: &swarmv1.Object_Node{Node: o}}
	case *swarmv1.Service:
		return &swarmv1.Object{Object: &swarmv1.Object_Service{Service: o}}
	case *swarmv1.Network:
		return &swarmv1.Object{Object: &swarmv1.Object_Network{Network: o}}
	case *swarmv1.Task:
		return &swarmv1.Object{Object: &swarmv1.Object_Task{Task: o}}
	case *swarmv1.Cluster:
		return &swarmv1.Object{Object: &swarmv1.Object_Cluster{Cluster: o}}
	case *swarmv1.Secret:
		return &swarmv1.Object{Object: &swarmv1.Object_Secret{Secret: o}}
	case *swarmv1.Resource:
		return &swarmv1.Object{Object: &swarmv1.Object_Resource{Resource: o}}
	case *swarmv1.Extension:
		return &swarmv1.Object{Object: &swarmv1.Object_Extension{Extension: o}}
	case *swarmv1.Config:
		return &swarmv1.Object{Object: &swarmv1.Object_Config{Config: o}}
	case *swarmv1.Volume:
		return &swarmv1.Object{Object: &swarmv1.Object_Volume{Volume: o}}
	}
	return nil
}

// withoutKeys returns a copy of o without the keys and secrets that administrators don't need to
// see.
func withoutKeys(o store.Object) store.Object {
	switch o := o.(type) {
	case *swarmv1.Secret:
		secret, spec := store.Copy(o), o.GetSpec()
		secret.Spec = &swarmv1.SecretSpec{Annotations: spec.GetAnnotations(), Templating: spec.GetTemplating(), Driver: spec.GetDriver()}
		return secret
	case *swarmv1.Cluster:
		cluster := store.Copy(o)
		cluster.UnlockKeys, cluster.NetworkBootstrapKeys = nil, nil
		cluster.Spec = proto.CloneOf(o.GetSpec())
		if ca := cluster.GetSpec().GetCaConfig(); ca != nil {
			ca.SigningCaCert, ca.SigningCaKey = nil, nil
		}
		cluster.RootCa = proto.CloneOf(o.GetRootCa())
		if cluster.RootCa != nil {
			cluster.RootCa.CaKey = nil
		}
		if next := cluster.GetRootCa().GetRootRotation(); next != nil {
			next.CaKey = nil
		}
		return cluster
	}
	return o
}
