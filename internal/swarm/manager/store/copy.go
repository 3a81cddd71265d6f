package store

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// Copy returns a shallow copy of o. Nested messages are shared with o, so they must be replaced or
// cloned, never modified.
func Copy[T Object](o T) T {
	n := any(copyOf(o)).(T)
	if unknown := o.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		n.ProtoReflect().SetUnknown(unknown)
	}
	return n
}

// copyOf copies field by field, because a message as a whole contains internal state that
// concurrent readers write. A test checks that no field is missing.
func copyOf(o Object) Object {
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
	case *swarmv1.Service:
		return &swarmv1.Service{
			Id:                  o.Id,
			Meta:                o.Meta,
			Spec:                o.Spec,
			Endpoint:            o.Endpoint,
			UpdateStatus:        o.UpdateStatus,
			PreviousSpec:        o.PreviousSpec,
			PendingDelete:       o.PendingDelete,
			SpecVersion:         o.SpecVersion,
			PreviousSpecVersion: o.PreviousSpecVersion,
			JobStatus:           o.JobStatus,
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
	case *swarmv1.Network:
		return &swarmv1.Network{
			Id:            o.Id,
			Meta:          o.Meta,
			Spec:          o.Spec,
			DriverState:   o.DriverState,
			Ipam:          o.Ipam,
			PendingDelete: o.PendingDelete,
			Extra:         o.Extra,
		}
	case *swarmv1.Cluster:
		return &swarmv1.Cluster{
			Id:                        o.Id,
			Meta:                      o.Meta,
			Spec:                      o.Spec,
			RootCa:                    o.RootCa,
			NetworkBootstrapKeys:      o.NetworkBootstrapKeys,
			EncryptionKeyLamportClock: o.EncryptionKeyLamportClock,
			BlacklistedCertificates:   o.BlacklistedCertificates,
			UnlockKeys:                o.UnlockKeys,
			Fips:                      o.Fips,
			DefaultAddressPool:        o.DefaultAddressPool,
			SubnetSize:                o.SubnetSize,
			VXLANUDPPort:              o.VXLANUDPPort,
		}
	case *swarmv1.Secret:
		return &swarmv1.Secret{
			Id:       o.Id,
			Meta:     o.Meta,
			Spec:     o.Spec,
			Internal: o.Internal,
		}
	case *swarmv1.Config:
		return &swarmv1.Config{
			Id:   o.Id,
			Meta: o.Meta,
			Spec: o.Spec,
		}
	case *swarmv1.Resource:
		return &swarmv1.Resource{
			Id:          o.Id,
			Meta:        o.Meta,
			Annotations: o.Annotations,
			Kind:        o.Kind,
			Payload:     o.Payload,
		}
	case *swarmv1.Extension:
		return &swarmv1.Extension{
			Id:          o.Id,
			Meta:        o.Meta,
			Annotations: o.Annotations,
			Description: o.Description,
		}
	case *swarmv1.Volume:
		return &swarmv1.Volume{
			Id:            o.Id,
			Meta:          o.Meta,
			Spec:          o.Spec,
			PublishStatus: o.PublishStatus,
			VolumeInfo:    o.VolumeInfo,
			PendingDelete: o.PendingDelete,
		}
	}
	panic(errNotStored(o))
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
