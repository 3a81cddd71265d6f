package validate

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Limits in bytes for the names, labels and options of one object.
const (
	// maxSettings is Kubernetes' limit for the annotations of an object. With the largest config, it still
	// fits into a transaction.
	maxSettings = 256 << 10
	// maxNetworkSettings is lower, because each task has a copy of each of its networks.
	maxNetworkSettings = 64 << 10
)

// Size returns an error if an object has too many labels and options. old is the object that it replaces,
// nil for a new one. An object that is above the limit already can still be changed: earlier releases and
// Docker's managers have none.
func Size(old, object proto.Message) error {
	kind, limit := "an object", maxSettings
	switch object.(type) {
	case *swarmv1.Service:
		return nil // Service has checked the size of its spec
	case *swarmv1.Network:
		kind, limit = "a network", maxNetworkSettings
	}
	size := settingsSize(object)
	if size <= limit || old != nil && settingsSize(old) > limit {
		return nil
	}
	return invalid("the labels and options of %s can have at most %d bytes, but these have %d", kind, limit, size)
}

// settingsSize returns the size of the part of an object that users set: its spec, or all of it if it has
// none. The data of secrets, configs and resources is not counted; it has limits of its own.
func settingsSize(object proto.Message) int {
	m := object.ProtoReflect()
	if spec := m.Descriptor().Fields().ByName("spec"); spec != nil {
		m = m.Get(spec).Message()
	}
	size := proto.Size(m.Interface())
	for _, name := range []protoreflect.Name{"data", "payload"} {
		switch field := m.Descriptor().Fields().ByName(name); {
		case field == nil:
		case field.Message() != nil:
			size -= proto.Size(m.Get(field).Message().Interface())
		default:
			size -= len(m.Get(field).Bytes())
		}
	}
	return size
}
