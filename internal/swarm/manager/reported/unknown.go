package reported

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// DropUnknown removes the unknown fields of m and of all messages in it.
//
// gRPC's decoder keeps a known field with the wrong wire type as an unknown one, whereas the decoder
// of the Raft log fails at it. Once stored, such a field would stop every manager that reads the log.
func DropUnknown(m proto.Message) { dropUnknown(m.ProtoReflect()) }

func dropUnknown(m protoreflect.Message) {
	if len(m.GetUnknown()) > 0 {
		m.SetUnknown(nil)
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if !holdsMessages(field) || !m.Has(field) {
			continue
		}
		switch value := m.Get(field); {
		case field.IsMap():
			value.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				dropUnknown(v.Message())
				return true
			})
		case field.IsList():
			for j := range value.List().Len() {
				dropUnknown(value.List().Get(j).Message())
			}
		default:
			dropUnknown(value.Message())
		}
	}
}

func holdsMessages(field protoreflect.FieldDescriptor) bool {
	if field.IsMap() {
		field = field.MapValue()
	}
	return field.Message() != nil
}
