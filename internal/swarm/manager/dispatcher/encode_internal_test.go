package dispatcher

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// fill sets every field, so that the test covers new fields.
func fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsMap() || f.IsList():
		case f.Kind() == protoreflect.MessageKind:
			if depth > 0 {
				fill(m.Mutable(f).Message(), depth-1)
			}
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString(string(f.Name())))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes(bytes.Repeat([]byte("x"), zeroCopySize)))
		case f.Kind() == protoreflect.BoolKind:
			m.Set(f, protoreflect.ValueOfBool(true))
		case f.Kind() == protoreflect.Uint64Kind:
			m.Set(f, protoreflect.ValueOfUint64(7))
		}
	}
}

func TestPreEncodedMessage_doesNotCopyLargeData(t *testing.T) {
	secret, config, small := &swarmv1.Secret{}, &swarmv1.Config{}, &swarmv1.Config{Id: "small"}
	fill(secret.ProtoReflect(), 3)
	fill(config.ProtoReflect(), 3)
	m := &swarmv1.AssignmentsMessage{Type: swarmv1.AssignmentsMessage_INCREMENTAL, AppliesTo: "a", ResultsIn: "b", Changes: []*swarmv1.AssignmentChange{
		changeOf(update, &swarmv1.Assignment{Item: &swarmv1.Assignment_Config{Config: small}}),
		changeOf(update, &swarmv1.Assignment{Item: &swarmv1.Assignment_Secret{Secret: secret}}),
		changeOf(update, &swarmv1.Assignment{Item: &swarmv1.Assignment_Config{Config: config}}),
		changeOf(remove, &swarmv1.Assignment{Item: &swarmv1.Assignment_Task{Task: &swarmv1.Task{Id: "t"}}}),
	}}
	buffers, err := preEncodedMessage{m}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got := &swarmv1.AssignmentsMessage{}
	if err := proto.Unmarshal(buffers.Materialize(), got); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(got, m) {
		t.Errorf("the encoded message was decoded as %v", got)
	}
	if len(buffers) != 5 || &buffers[1].ReadOnlyData()[0] != &secret.GetSpec().GetData()[0] || &buffers[3].ReadOnlyData()[0] != &config.GetSpec().GetData()[0] {
		t.Errorf("large data was copied instead of referenced; the message has %d buffers", len(buffers))
	}
}
