package store

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// actionOf returns a change in the format of the raft log.
func actionOf(what swarmv1.StoreActionKind, o Object) *swarmv1.StoreAction {
	a := &swarmv1.StoreAction{Action: what}
	switch o := o.(type) {
	case *swarmv1.Node:
		a.Target = &swarmv1.StoreAction_Node{Node: o}
	case *swarmv1.Service:
		a.Target = &swarmv1.StoreAction_Service{Service: o}
	case *swarmv1.Task:
		a.Target = &swarmv1.StoreAction_Task{Task: o}
	case *swarmv1.Network:
		a.Target = &swarmv1.StoreAction_Network{Network: o}
	case *swarmv1.Cluster:
		a.Target = &swarmv1.StoreAction_Cluster{Cluster: o}
	case *swarmv1.Secret:
		a.Target = &swarmv1.StoreAction_Secret{Secret: o}
	case *swarmv1.Config:
		a.Target = &swarmv1.StoreAction_Config{Config: o}
	case *swarmv1.Resource:
		a.Target = &swarmv1.StoreAction_Resource{Resource: o}
	case *swarmv1.Extension:
		a.Target = &swarmv1.StoreAction_Extension{Extension: o}
	case *swarmv1.Volume:
		a.Target = &swarmv1.StoreAction_Volume{Volume: o}
	}
	return a
}

// objectOf returns nil for a kind that this version doesn't know.
func objectOf(a *swarmv1.StoreAction) Object {
	switch t := a.GetTarget().(type) {
	case *swarmv1.StoreAction_Node:
		if t.Node != nil {
			return t.Node
		}
	case *swarmv1.StoreAction_Service:
		if t.Service != nil {
			return t.Service
		}
	case *swarmv1.StoreAction_Task:
		if t.Task != nil {
			return t.Task
		}
	case *swarmv1.StoreAction_Network:
		if t.Network != nil {
			return t.Network
		}
	case *swarmv1.StoreAction_Cluster:
		if t.Cluster != nil {
			return t.Cluster
		}
	case *swarmv1.StoreAction_Secret:
		if t.Secret != nil {
			return t.Secret
		}
	case *swarmv1.StoreAction_Config:
		if t.Config != nil {
			return t.Config
		}
	case *swarmv1.StoreAction_Resource:
		if t.Resource != nil {
			return t.Resource
		}
	case *swarmv1.StoreAction_Extension:
		if t.Extension != nil {
			return t.Extension
		}
	case *swarmv1.StoreAction_Volume:
		if t.Volume != nil {
			return t.Volume
		}
	}
	return nil
}
