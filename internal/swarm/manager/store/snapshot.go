package store

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// A snapshot is a swarmv1.StoreSnapshot: a sequence of objects, each with the field number of its
// kind. It is encoded and decoded as a stream.

// Extension fields, which SwarmKit ignores. The version is needed because after a deletion, no
// object may have the store's current version.
const (
	fieldVersion protowire.Number = 1000
	fieldState   protowire.Number = 1001
)

// maxObject is the size limit of an object in bytes. It is larger than a log entry.
const maxObject = 64 << 20

// stored has the generated methods of all kinds.
type stored interface {
	Object
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// sections has the kinds in the order of a snapshot, which is that of the field numbers, starting
// at 1.
var sections = [kinds]struct {
	kind Kind
	make func() stored
}{
	{KindNode, func() stored { return &swarmv1.Node{} }},
	{KindService, func() stored { return &swarmv1.Service{} }},
	{KindNetwork, func() stored { return &swarmv1.Network{} }},
	{KindTask, func() stored { return &swarmv1.Task{} }},
	{KindCluster, func() stored { return &swarmv1.Cluster{} }},
	{KindSecret, func() stored { return &swarmv1.Secret{} }},
	{KindResource, func() stored { return &swarmv1.Resource{} }},
	{KindExtension, func() stored { return &swarmv1.Extension{} }},
	{KindConfig, func() stored { return &swarmv1.Config{} }},
	{KindVolume, func() stored { return &swarmv1.Volume{} }},
}

// each yields all objects with their field numbers, kind by kind, and by ID if sorted is set.
func (v *View) each(sorted bool, yield func(protowire.Number, stored) bool) {
	for i, section := range sections {
		if !v.table(section.kind).each(sorted, func(o Object) bool { return yield(protowire.Number(i+1), o.(stored)) }) {
			return
		}
	}
}

// head returns the encoded fields before the objects.
func (v *View) head() []byte {
	b := protowire.AppendVarint(protowire.AppendTag(nil, fieldVersion, protowire.VarintType), v.version)
	b = protowire.AppendVarint(protowire.AppendTag(b, fieldState, protowire.VarintType), v.state)
	return append(b, v.unknown...)
}

// Size returns the number of bytes that WriteTo writes.
func (v *View) Size() int64 {
	size := int64(len(v.head()))
	v.each(false, func(n protowire.Number, o stored) bool {
		size += int64(protowire.SizeTag(n) + protowire.SizeBytes(o.SizeVT()))
		return true
	})
	return size
}

// WriteTo writes the store as a swarmv1.StoreSnapshot, object by object.
func (v *View) WriteTo(w io.Writer) (written int64, err error) {
	buffered := bufio.NewWriterSize(w, 64<<10)
	write := func(b []byte) {
		if err == nil {
			var n int
			n, err = buffered.Write(b)
			written += int64(n)
		}
	}
	write(v.head())
	var object, tag []byte
	v.each(false, func(n protowire.Number, o stored) bool {
		size := o.SizeVT()
		if cap(object) < size {
			object = make([]byte, size+size/4)
		}
		if _, failed := o.MarshalToSizedBufferVT(object[:size]); failed != nil {
			err = fmt.Errorf("write %T %s: %w", o, o.GetId(), failed)
			return false
		}
		tag = protowire.AppendVarint(protowire.AppendTag(tag[:0], n, protowire.BytesType), uint64(size))
		write(tag)
		write(object[:size])
		return err == nil
	})
	if err == nil {
		err = buffered.Flush()
	}
	return written, err
}

// Hash returns the same value for stores with the same content, however they were created.
func (v *View) Hash() [32]byte {
	hash := sha256.New()
	hash.Write(v.head())
	var b []byte
	v.each(true, func(n protowire.Number, o stored) bool {
		b = protowire.AppendVarint(b[:0], uint64(n))
		message, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(nil, o)
		if err != nil {
			// Strings that are not valid UTF-8, which the log accepts.
			message = make([]byte, o.SizeVT())
			_, _ = o.MarshalToSizedBufferVT(message)
		}
		hash.Write(protowire.AppendVarint(b, uint64(len(message))))
		hash.Write(message)
		return true
	})
	return [32]byte(hash.Sum(nil))
}

// Restore replaces the whole state by a snapshot written by WriteTo. All watches return ErrLagged.
// If Restore returns an error, the store is unchanged.
func (s *Store) Restore(r io.Reader) error {
	v, err := read(bufio.NewReaderSize(r, 64<<10), newEditor(&s.edits))
	if err != nil {
		return fmt.Errorf("restore store from snapshot: %w", err)
	}
	s.Follow()
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	s.view.Store(v)
	s.history.reset(v.version)
	return nil
}

func read(r *bufio.Reader, e *editor) (*View, error) {
	v := newView()
	last := make(map[string]*swarmv1.Task) // by service
	var buffer bytes.Buffer
	for {
		tag, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		number, wire := protowire.DecodeTag(tag)
		if wire == protowire.VarintType && (number == fieldVersion || number == fieldState) {
			value, err := binary.ReadUvarint(r)
			if err != nil {
				return nil, unexpected(err)
			}
			if number == fieldState {
				v.state = value
			} else {
				v.version = max(v.version, value)
			}
			continue
		}
		if wire != protowire.BytesType || !number.IsValid() {
			return nil, fmt.Errorf("field %d has type %d, which no snapshot of a store has", number, wire)
		}
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, unexpected(err)
		}
		if size > maxObject {
			return nil, fmt.Errorf("field %d has %d bytes, more than any object", number, size)
		}
		buffer.Reset()
		if _, err := io.CopyN(&buffer, r, int64(size)); err != nil {
			return nil, unexpected(err)
		}
		if number > protowire.Number(len(sections)) {
			v.unknown = protowire.AppendBytes(protowire.AppendTag(v.unknown, number, wire), buffer.Bytes())
			continue
		}
		if err := v.load(e, number, buffer.Bytes(), last); err != nil {
			return nil, err
		}
	}
	v.finish(1<<kinds - 1)
	return v, nil
}

func (v *View) load(e *editor, number protowire.Number, b []byte, last map[string]*swarmv1.Task) error {
	section := sections[number-1]
	o := section.make()
	if err := o.UnmarshalVT(b); err != nil {
		return fmt.Errorf("read %T: %w", o, err)
	}
	table := v.table(section.kind)
	switch {
	case o.GetId() == "":
		return fmt.Errorf("%T without an ID", o)
	case table.object(o.GetId()) != nil:
		return fmt.Errorf("%T %s: %w", o, o.GetId(), ErrExist)
	case table.conflict(Annotations(o).GetName()) != nil:
		return fmt.Errorf("%T %s: %w", o, o.GetId(), ErrNameConflict)
	}
	if t, ok := o.(*swarmv1.Task); ok {
		v.share(t, last[t.GetServiceId()])
		last[t.GetServiceId()] = t
	}
	table.create(e, o)
	v.version = max(v.version, versionOf(o))
	return nil
}

// unexpected converts io.EOF in the middle of a value.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
