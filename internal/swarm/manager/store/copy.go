package store

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// Copy returns a shallow copy of o. Nested messages are shared with o, so they must be replaced or
// cloned, never modified.
func Copy[T Object](o T) T {
	n := copyFields(o)
	if n == nil {
		return swarmv1.Shallow(o)
	}
	if unknown := o.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		n.ProtoReflect().SetUnknown(unknown)
	}
	return n.(T)
}

// copyFields copies nodes and tasks without reflection, because they are copied by the thousand. It returns
// nil for other kinds. A test checks that no field is missing.
func copyFields(o Object) Object {
	switch o := o.(type) {
	case *swarmv1.Node:
		return &swarmv1.Node{
			Id:            o.Id,
			Meta:          o.Meta,
			Spec:          o.Spec,
			Description:   o.Description,
			Status:        o.Status,
			ManagerStatus: o.ManagerStatus,
			Attachment:    o.Attachment,
			Certificate:   o.Certificate,
			Role:          o.Role,
			Attachments:   o.Attachments,
			VXLANUDPPort:  o.VXLANUDPPort,
		}
	case *swarmv1.Task:
		return &swarmv1.Task{
			Id:                       o.Id,
			Meta:                     o.Meta,
			Spec:                     o.Spec,
			ServiceId:                o.ServiceId,
			Slot:                     o.Slot,
			NodeId:                   o.NodeId,
			Annotations:              o.Annotations,
			ServiceAnnotations:       o.ServiceAnnotations,
			Status:                   o.Status,
			DesiredState:             o.DesiredState,
			Networks:                 o.Networks,
			Endpoint:                 o.Endpoint,
			LogDriver:                o.LogDriver,
			SpecVersion:              o.SpecVersion,
			AssignedGenericResources: o.AssignedGenericResources,
			JobIteration:             o.JobIteration,
			Volumes:                  o.Volumes,
		}
	}
	return nil
}

func setMeta(o Object, m *swarmv1.Meta) {
	switch o := o.(type) {
	case *swarmv1.Node:
		o.Meta = m
	case *swarmv1.Service:
		o.Meta = m
	case *swarmv1.Task:
		o.Meta = m
	case *swarmv1.Network:
		o.Meta = m
	case *swarmv1.Cluster:
		o.Meta = m
	case *swarmv1.Secret:
		o.Meta = m
	case *swarmv1.Config:
		o.Meta = m
	case *swarmv1.Resource:
		o.Meta = m
	case *swarmv1.Extension:
		o.Meta = m
	case *swarmv1.Volume:
		o.Meta = m
	}
}
