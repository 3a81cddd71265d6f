package store

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestCopy_hasAllFieldsIncludingUnknownOnes(t *testing.T) {
	for _, section := range sections {
		o := section.make()
		m := o.ProtoReflect()
		fields := m.Descriptor().Fields()
		for i := range fields.Len() {
			f := fields.Get(i)
			switch {
			case f.IsMap(), f.IsList():
				m.Mutable(f)
				if f.IsList() && f.Message() != nil {
					m.Mutable(f).List().AppendMutable()
				} else if f.IsList() {
					m.Mutable(f).List().Append(protoreflect.ValueOfString("x"))
				} else {
					key := protoreflect.ValueOfString("x").MapKey()
					m.Mutable(f).Map().Set(key, m.Mutable(f).Map().NewValue())
				}
			case f.Message() != nil:
				m.Mutable(f)
			case f.Kind() == protoreflect.StringKind:
				m.Set(f, protoreflect.ValueOfString("x"))
			case f.Kind() == protoreflect.BoolKind:
				m.Set(f, protoreflect.ValueOfBool(true))
			case f.Kind() == protoreflect.EnumKind:
				m.Set(f, protoreflect.ValueOfEnum(1))
			case f.Kind() == protoreflect.Uint32Kind:
				m.Set(f, protoreflect.ValueOfUint32(1))
			default:
				m.Set(f, protoreflect.ValueOfUint64(1))
			}
			if !m.Has(f) {
				t.Fatalf("%s is not set by this test", f.FullName())
			}
		}
		m.SetUnknown([]byte{0xf8, 0x3f, 1})
		if c := Copy(Object(o)); c == Object(o) || !proto.Equal(c, o) {
			t.Errorf("copy of %T is %v, want %v", o, c, o)
		}
		if kind, ok := KindOf(o); !ok || kind != section.kind {
			t.Errorf("KindOf(%T) = %v, %v", o, kind, ok)
		}
		if got := objectOf(actionOf(swarmv1.StoreActionKind_STORE_ACTION_CREATE, o)); got != Object(o) {
			t.Errorf("objectOf(actionOf(%T)) = %v, want the same object", o, got)
		}
	}
}
