package dispatcher

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// zeroCopySize is the size in bytes from which on data of secrets and configs is sent without a
// copy for each node.
const zeroCopySize = 64 << 10

// preEncodedMessage is a message with large data. A config has up to a megabyte and may go to a
// thousand nodes at once: all streams share the store's bytes, which are immutable.
type preEncodedMessage struct{ *swarmv1.AssignmentsMessage }

var _ rpc.Encoded = preEncodedMessage{}

// Encode implements [rpc.Encoded].
func (p preEncodedMessage) Encode() (mem.BufferSlice, error) {
	rest, err := proto.Marshal(&swarmv1.AssignmentsMessage{Type: p.GetType(), AppliesTo: p.GetAppliesTo(), ResultsIn: p.GetResultsIn()})
	if err != nil {
		return nil, err
	}
	var all mem.BufferSlice
	for _, c := range p.GetChanges() {
		data := largeData(c)
		change, err := encode(c, data)
		if err != nil {
			return nil, err
		}
		if rest = appendField(rest, 4, change, data); data != nil {
			all, rest = append(all, mem.SliceBuffer(rest), mem.SliceBuffer(data)), nil
		}
	}
	return append(all, mem.SliceBuffer(rest)), nil
}

// largeData returns the data of a secret or config if it has at least zeroCopySize bytes, else nil.
func largeData(c *swarmv1.AssignmentChange) []byte {
	data := c.GetAssignment().GetSecret().GetSpec().GetData()
	if data == nil {
		data = c.GetAssignment().GetConfig().GetSpec().GetData()
	}
	if len(data) < zeroCopySize {
		return nil
	}
	return data
}

// encode returns the encoded change up to its large data, which the caller must append. Without
// data it is the complete change.
func encode(c *swarmv1.AssignmentChange, data []byte) ([]byte, error) {
	if data == nil {
		return c.MarshalVT()
	}
	var item protowire.Number
	var object, spec proto.Message
	if s := c.GetAssignment().GetSecret(); s != nil {
		item, object = 2, &swarmv1.Secret{Id: s.GetId(), Meta: s.GetMeta(), Internal: s.GetInternal()}
		spec = &swarmv1.SecretSpec{Annotations: s.GetSpec().GetAnnotations(), Templating: s.GetSpec().GetTemplating(), Driver: s.GetSpec().GetDriver()}
	} else {
		s := c.GetAssignment().GetConfig()
		item, object = 3, &swarmv1.Config{Id: s.GetId(), Meta: s.GetMeta()}
		spec = &swarmv1.ConfigSpec{Annotations: s.GetSpec().GetAnnotations(), Templating: s.GetSpec().GetTemplating()}
	}
	inSpec, err := proto.Marshal(spec)
	if err != nil {
		return nil, err
	}
	inObject, err := proto.Marshal(object)
	if err != nil {
		return nil, err
	}
	action := protowire.AppendVarint(protowire.AppendTag(nil, 2, protowire.VarintType), uint64(c.GetAction()))
	inSpec = appendField(inSpec, 2, nil, data)
	return appendField(action, 1, appendField(nil, item, appendField(inObject, 3, inSpec, data), data), data), nil
}

// appendField appends a field whose value is beginning followed by data. Only the length of data is
// encoded; the caller must append its bytes.
func appendField(message []byte, field protowire.Number, beginning, data []byte) []byte {
	message = protowire.AppendTag(message, field, protowire.BytesType)
	message = protowire.AppendVarint(message, uint64(len(beginning)+len(data)))
	return append(message, beginning...)
}
