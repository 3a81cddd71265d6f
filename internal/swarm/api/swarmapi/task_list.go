package swarmapi

import (
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// taskList encodes tasks as Task does. Tasks of one service share a spec, and tasks on
// one network share its description: each is encoded only once, however many tasks there
// are.
type taskList struct {
	specs    map[specKey]encoded[*swarmv1.TaskSpec]
	networks map[string]encoded[*swarmv1.Network] // by ID
}

// specKey identifies the tasks that share a spec.
type specKey struct {
	service string
	version uint64
}

// encoded is a message and its encoding for clients.
type encoded[M proto.Message] struct {
	of   M
	json []byte
}

func newTaskList() *taskList {
	return &taskList{specs: map[specKey]encoded[*swarmv1.TaskSpec]{}, networks: map[string]encoded[*swarmv1.Network]{}}
}

func (l *taskList) write(out *jsonWriter, t *swarmv1.Task) error {
	// These two fields hide those of the embedded task, which are written below.
	own := struct {
		extension.Task
		Spec                *struct{} `json:",omitempty"`
		NetworksAttachments *struct{} `json:",omitempty"`
	}{Task: convert.TaskWithoutShared(t)}
	if err := out.value(own); err != nil {
		return err
	}
	out.Truncate(out.Len() - 1) // removes "}", because more fields follow
	spec, err := encodeOnce(l.specs, specKey{t.GetServiceId(), t.GetSpecVersion().GetIndex()}, t.GetSpec(), convert.TaskSpec)
	if err != nil {
		return err
	}
	out.WriteString(`,"Spec":`)
	out.Write(spec)
	if err := l.writeNetworks(out, t.GetNetworks()); err != nil {
		return err
	}
	out.WriteByte('}')
	return nil
}

func (l *taskList) writeNetworks(out *jsonWriter, all []*swarmv1.NetworkAttachment) error {
	for i, a := range all {
		before := `},`
		if i == 0 {
			before = `,"NetworksAttachments":[`
		}
		network, err := encodeOnce(l.networks, a.GetNetwork().GetId(), a.GetNetwork(), convert.AttachedNetwork)
		if err != nil {
			return err
		}
		out.WriteString(before + `{"Network":`)
		out.Write(network)
		if addresses := convert.Addresses(a); len(addresses) > 0 {
			out.WriteString(`,"Addresses":`)
			if err := out.value(addresses); err != nil {
				return err
			}
		}
	}
	if len(all) > 0 {
		out.WriteString(`}]`)
	}
	return nil
}

// encodeOnce returns the encoding of m. It uses the cached one if the message for key has not
// changed.
func encodeOnce[K comparable, M interface {
	comparable
	proto.Message
}, A any](known map[K]encoded[M], key K, m M, translate func(M) A) ([]byte, error) {
	if last, ok := known[key]; ok && (last.of == m || proto.Equal(last.of, m)) {
		return last.json, nil
	}
	out := newJSONWriter()
	if err := out.value(translate(m)); err != nil {
		return nil, err
	}
	known[key] = encoded[M]{m, out.Bytes()}
	return out.Bytes(), nil
}
