package arch_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// TestProtocol_staysCompatible compares the RPCs, messages and enumerations with testdata/protocol.txt.
// Nodes of other versions and nodes of Docker's swarm mode use them.
func TestProtocol_staysCompatible(t *testing.T) {
	var lines []string
	for _, name := range []protoreflect.FullName{"docker.swarmkit.v1", "skep.v1"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(name, func(f protoreflect.FileDescriptor) bool {
			lines = slices.Concat(lines, methods(f.Services()), fields(f.Messages()), enums(f.Enums()))
			return true
		})
	}
	compare(t, "testdata/protocol.txt", lines)
}

func methods(services protoreflect.ServiceDescriptors) []string {
	var lines []string
	for i := range services.Len() {
		all := services.Get(i).Methods()
		for j := range all.Len() {
			m := all.Get(j)
			lines = append(lines, fmt.Sprintf("rpc %s(%s stream=%t) %s stream=%t", m.FullName(), m.Input().Name(), m.IsStreamingClient(), m.Output().Name(), m.IsStreamingServer()))
		}
	}
	return lines
}

func fields(messages protoreflect.MessageDescriptors) []string {
	var lines []string
	for i := range messages.Len() {
		m := messages.Get(i)
		if m.IsMapEntry() {
			continue
		}
		for j := range m.Fields().Len() {
			f := m.Fields().Get(j)
			lines = append(lines, fmt.Sprintf("%s %d %s %s", m.FullName(), f.Number(), f.Name(), typeOf(f)))
		}
		lines = slices.Concat(lines, fields(m.Messages()), enums(m.Enums()))
	}
	return lines
}

func typeOf(f protoreflect.FieldDescriptor) string {
	kind := f.Kind().String()
	switch {
	case f.IsMap():
		kind = fmt.Sprintf("map<%s,%s>", f.MapKey().Kind(), f.MapValue().Kind())
	case f.Message() != nil:
		kind = string(f.Message().FullName())
	case f.Enum() != nil:
		kind = string(f.Enum().FullName())
	}
	if f.IsList() {
		kind = "[]" + kind
		if f.IsPacked() {
			kind += " packed"
		}
	}
	if o := f.ContainingOneof(); o != nil {
		kind += " of " + string(o.Name())
	}
	return kind
}

func enums(all protoreflect.EnumDescriptors) []string {
	var lines []string
	for i := range all.Len() {
		values := all.Get(i).Values()
		for j := range values.Len() {
			lines = append(lines, fmt.Sprintf("enum %s %d %s", all.Get(i).FullName(), values.Get(j).Number(), values.Get(j).Name()))
		}
	}
	return lines
}
