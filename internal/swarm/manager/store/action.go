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
	switch {
	case a.GetNode() != nil:
		return a.GetNode()
	case a.GetService() != nil:
		return a.GetService()
	case a.GetTask() != nil:
		return a.GetTask()
	case a.GetNetwork() != nil:
		return a.GetNetwork()
	case a.GetCluster() != nil:
		return a.GetCluster()
	case a.GetSecret() != nil:
		return a.GetSecret()
	case a.GetConfig() != nil:
		return a.GetConfig()
	case a.GetResource() != nil:
		return a.GetResource()
	case a.GetExtension() != nil:
		return a.GetExtension()
	case a.GetVolume() != nil:
		return a.GetVolume()
	}
	return nil
}
