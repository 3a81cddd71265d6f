package store

import (
	"fmt"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Object is one of the ten stored kinds: *swarmv1.Node, Service, Task, Network, Cluster, Secret,
// Config, Resource, Extension and Volume.
type Object interface {
	proto.Message
	GetId() string
	GetMeta() *swarmv1.Meta
}

// Kind identifies a kind of object.
type Kind uint8

const (
	KindNode Kind = iota
	KindService
	KindTask
	KindNetwork
	KindCluster
	KindSecret
	KindConfig
	KindResource
	KindExtension
	KindVolume
	kinds
)

// KindOf returns false for messages that are not stored objects.
func KindOf(o Object) (Kind, bool) {
	switch o.(type) {
	case *swarmv1.Node:
		return KindNode, true
	case *swarmv1.Service:
		return KindService, true
	case *swarmv1.Task:
		return KindTask, true
	case *swarmv1.Network:
		return KindNetwork, true
	case *swarmv1.Cluster:
		return KindCluster, true
	case *swarmv1.Secret:
		return KindSecret, true
	case *swarmv1.Config:
		return KindConfig, true
	case *swarmv1.Resource:
		return KindResource, true
	case *swarmv1.Extension:
		return KindExtension, true
	case *swarmv1.Volume:
		return KindVolume, true
	}
	return 0, false
}

// Annotations returns the annotations of an object, which include its name.
func Annotations(o Object) *swarmv1.Annotations {
	switch o := o.(type) {
	case *swarmv1.Node:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Service:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Task:
		return o.GetAnnotations()
	case *swarmv1.Network:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Cluster:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Secret:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Config:
		return o.GetSpec().GetAnnotations()
	case *swarmv1.Resource:
		return o.GetAnnotations()
	case *swarmv1.Extension:
		return o.GetAnnotations()
	case *swarmv1.Volume:
		return o.GetSpec().GetAnnotations()
	}
	return nil
}

// reference returns an object of the same kind with only the ID.
func reference(o Object) Object {
	m := o.ProtoReflect().New()
	m.Set(m.Descriptor().Fields().ByName("id"), protoreflect.ValueOfString(o.GetId()))
	return m.Interface().(Object)
}

func versionOf(o Object) uint64 { return o.GetMeta().GetVersion().GetIndex() }

func errNotStored(o Object) error {
	return fmt.Errorf("%T is no kind of object that the store has: %w", o, errdefs.ErrInvalidArgument)
}
