package store

import (
	"google.golang.org/protobuf/encoding/protowire"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file is tuning for followers. Each task in the log has a copy of its spec and of its networks, and these are
// most of its size. Without this file, a follower would decode all copies and then drop them; see View.share.

// Decoder decodes entries of the log. Their tasks share equal parts, which must not be modified. The zero value is
// ready for use by one goroutine.
type Decoder struct {
	specs       decodeCache[swarmv1.TaskSpec, *swarmv1.TaskSpec]
	annotations decodeCache[swarmv1.Annotations, *swarmv1.Annotations]
	endpoints   decodeCache[swarmv1.Endpoint, *swarmv1.Endpoint]
	networks    decodeCache[swarmv1.Network, *swarmv1.Network]
}

// Numbers of fields, each named after its message and itself.
const (
	requestAction          = 2
	actionTask             = 4
	taskSpec               = 3
	taskServiceAnnotations = 8
	taskNetworks           = 11
	taskEndpoint           = 12
	attachmentNetwork      = 1
)

// Decode returns the request in an entry's data.
func (d *Decoder) Decode(data []byte) (*swarmv1.InternalRaftRequest, error) {
	r := &swarmv1.InternalRaftRequest{}
	return r, eachField(data, func(f field) error {
		if f.number != requestAction {
			return r.UnmarshalVT(f.wire)
		}
		a, err := d.decodeAction(f.content)
		r.Action = append(r.Action, a)
		return err
	})
}

func (d *Decoder) decodeAction(data []byte) (*swarmv1.StoreAction, error) {
	a := &swarmv1.StoreAction{}
	return a, eachField(data, func(f field) error {
		if f.number != actionTask {
			return a.UnmarshalVT(f.wire)
		}
		t, err := d.decodeTask(f.content)
		a.Target = &swarmv1.StoreAction_Task{Task: t}
		return err
	})
}

func (d *Decoder) decodeTask(data []byte) (*swarmv1.Task, error) {
	t := &swarmv1.Task{}
	return t, eachField(data, func(f field) (err error) {
		switch f.number {
		case taskSpec:
			t.Spec, err = d.specs.decode(f.content)
		case taskServiceAnnotations:
			t.ServiceAnnotations, err = d.annotations.decode(f.content)
		case taskEndpoint:
			t.Endpoint, err = d.endpoints.decode(f.content)
		case taskNetworks:
			var a *swarmv1.NetworkAttachment
			a, err = d.decodeAttachment(f.content)
			t.Networks = append(t.Networks, a)
		default:
			err = t.UnmarshalVT(f.wire)
		}
		return err
	})
}

func (d *Decoder) decodeAttachment(data []byte) (*swarmv1.NetworkAttachment, error) {
	a := &swarmv1.NetworkAttachment{}
	return a, eachField(data, func(f field) (err error) {
		if f.number != attachmentNetwork {
			return a.UnmarshalVT(f.wire)
		}
		a.Network, err = d.networks.decode(f.content)
		return err
	})
}

// field is an encoded field of a message.
type field struct {
	wire []byte // the whole field
	// These are zero unless the field can hold a message.
	number  protowire.Number
	content []byte
}

// eachField calls use for the fields of an encoded message, until that fails.
func eachField(data []byte, use func(field) error) error {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		f := field{wire: data[:size]}
		if kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(data)
			f.number = number
			f.content, _ = protowire.ConsumeBytes(data[tagSize:])
		}
		if err := use(f); err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}

// maxDecodeCache is the size in encoded bytes at which a decodeCache is cleared.
const maxDecodeCache = 128 << 10

// decodeCache has recently decoded messages of one type.
type decodeCache[M any, P interface {
	*M
	UnmarshalVT([]byte) error
}] struct {
	byData map[string]P
	size   int // of the keys
}

func (c *decodeCache[M, P]) decode(data []byte) (P, error) {
	if known, ok := c.byData[string(data)]; ok {
		return known, nil
	}
	m := P(new(M))
	if err := m.UnmarshalVT(data); err != nil {
		return nil, err
	}
	if c.byData == nil || c.size >= maxDecodeCache {
		c.byData, c.size = map[string]P{}, 0
	}
	c.byData[string(data)] = m
	c.size += len(data)
	return m, nil
}
