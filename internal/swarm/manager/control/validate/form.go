package validate

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
)

// knownValues returns an error if m or a message in it has an unknown enumeration value, which no
// node could handle, or an invalid duration.
func knownValues(m protoreflect.Message) (err error) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.IsMap(): // of strings
		case field.IsList() && field.Message() != nil:
			list := value.List()
			for i := 0; i < list.Len() && err == nil; i++ {
				err = knownValues(list.Get(i).Message())
			}
		case field.Message() != nil:
			if d, ok := value.Message().Interface().(*durationpb.Duration); ok {
				err = duration(string(field.Name()), d)
			} else {
				err = knownValues(value.Message())
			}
		case field.Enum() != nil && !field.IsList():
			if field.Enum().Values().ByNumber(value.Enum()) == nil {
				err = invalid("%s of %s: there is no choice %d", field.Name(), m.Descriptor().Name(), value.Enum())
			}
		}
		return err == nil
	})
	return err
}
