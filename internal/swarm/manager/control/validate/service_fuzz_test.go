package validate_test

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

// FuzzService checks that no spec makes validation panic. Clients may omit anything, so any part of
// a spec may be missing.
func FuzzService(f *testing.F) {
	for seed := range uint64(64) {
		spec := &swarmv1.ServiceSpec{}
		fill(spec.ProtoReflect(), rand.New(rand.NewPCG(seed, 0)))
		spec.Annotations.Name = "web" // or every spec would fail here
		encoded, err := proto.Marshal(spec)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(encoded, seed)
	}
	f.Fuzz(func(t *testing.T, encoded []byte, seed uint64) {
		spec := &swarmv1.ServiceSpec{}
		if proto.Unmarshal(encoded, spec) != nil {
			return
		}
		old := proto.CloneOf(spec)
		forget(reflect.ValueOf(spec).Elem(), rand.New(rand.NewPCG(seed, 1)))
		for _, err := range []error{validate.Service(spec), validate.ServiceUpdate(old, spec), validate.ServiceUpdate(spec, old)} {
			if c := status.Code(err); c != codes.OK && c != codes.InvalidArgument && c != codes.Unimplemented {
				t.Errorf("got %v", err)
			}
		}
	})
}

// fill sets every field of m, and one choice of each oneof.
func fill(m protoreflect.Message, random *rand.Rand) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if of := field.ContainingOneof(); of != nil && m.WhichOneof(of) != nil && random.IntN(2) == 0 {
			continue
		}
		switch {
		case field.IsMap():
			m.Mutable(field).Map().Set(protoreflect.ValueOfString("a").MapKey(), protoreflect.ValueOfString("b"))
		case field.IsList() && field.Message() != nil:
			fill(m.Mutable(field).List().AppendMutable().Message(), random)
		case field.IsList():
			m.Mutable(field).List().Append(m.Mutable(field).List().NewElement())
		case field.Message() != nil:
			fill(m.Mutable(field).Message(), random)
		case field.Kind() == protoreflect.StringKind:
			m.Set(field, protoreflect.ValueOfString("a"))
		}
	}
}

// forget sets random parts of v to nil.
func forget(v reflect.Value, random *rand.Rand) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				forget(v.Field(i), random)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			forget(v.Index(i), random)
		}
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return
		}
		if random.IntN(8) == 0 {
			v.SetZero()
			return
		}
		if v.Kind() == reflect.Interface {
			v = v.Elem() // the pointer of the chosen oneof field
		}
		forget(v.Elem(), random)
	}
}
