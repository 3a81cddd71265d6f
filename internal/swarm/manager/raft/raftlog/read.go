package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// contents is the result of reading a log.
type contents struct {
	image
	me       *swarmv1.RaftMember
	snapshot *raftpb.Snapshot // nil if start is 0
	write    uint64           // number of the last write

	segments []segment
	old      []segment // no longer needed
	end      int64     // end of the valid data in the last segment; a torn write may follow
	torn     bool

	was  progress // as stored beside the log
	loss error    // of the kind ErrIncomplete if the log is behind was
}

// read reads a log without changing it. The caller must check the field loss.
func read(dir string, keys keyring) (*contents, error) {
	was, err := readProgress(dir) // first, because a manager may be writing
	if err != nil {
		return nil, err
	}
	c, err := readEntries(dir, keys)
	if err != nil {
		return nil, err
	}
	c.was = was
	if loss := progressOf(c.segments[0].seq, c.write, c.image).lossSince(was); loss != nil {
		c.loss = fmt.Errorf("%w (%s: %w)", ErrIncomplete, dir, loss)
	}
	if c.start.GetIndex() > 0 {
		c.snapshot, err = readSnapshot(snapshotPath(filepath.Join(dir, snapDir), c.start), c.start, keys)
	}
	return c, err
}

// readEntries is like read, without the snapshot.
func readEntries(dir string, keys keyring) (*contents, error) {
	start, live, old, err := current(filepath.Join(dir, walDir))
	if err != nil {
		return nil, err
	}
	c := &contents{image: image{start: start, hard: &raftpb.HardState{}}, segments: live, old: old}
	if err := c.readSegments(keys); err != nil {
		return nil, err
	}
	c.me = &swarmv1.RaftMember{}
	if err := proto.Unmarshal(c.member, c.me); err != nil {
		return nil, damaged(dir, err)
	}
	if last := start.GetIndex() + uint64(len(c.entries)); c.hard.GetCommit() > last {
		return nil, damaged(dir, fmt.Errorf("entries up to %d were committed, and the last one is %d", c.hard.GetCommit(), last))
	}
	return c, nil
}

func readSnapshot(path string, want *walpb.Snapshot, keys keyring) (*raftpb.Snapshot, error) {
	r, err := openSnapshot(path, keys)
	if errors.Is(err, os.ErrNotExist) {
		return nil, damaged(path, err)
	} else if err != nil {
		return nil, err
	}
	defer r.Close()
	if r.Meta.GetIndex() != want.GetIndex() || r.Meta.GetTerm() != want.GetTerm() {
		return nil, damaged(path, errors.New("it holds another snapshot than its name says"))
	}
	data, err := r.all()
	if err != nil {
		return nil, err
	}
	return &raftpb.Snapshot{Data: data, Metadata: r.Meta}, nil
}

func (c *contents) readSegments(keys keyring) error {
	var crc uint32
	for i, s := range c.segments {
		file, err := os.Open(s.path)
		if err != nil {
			return err
		}
		decoder := wal.NewDecoder(fileutil.NewFileReader(file))
		crc, err = c.readRecords(decoder, crc, i == 0, keys)
		switch last := i == len(c.segments)-1; {
		case last && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)):
			c.end = decoder.LastOffset()
			c.torn, err = torn(file, c.end, crc, c.write, keys)
		case errors.Is(err, io.EOF):
			err = nil // the next segment's checksum shows whether this one was complete
		}
		file.Close()
		if errors.Is(err, errWrongKey) {
			return wrongKey(s.path)
		} else if err != nil {
			return damaged(s.path, err)
		}
	}
	return nil
}

// readRecords reads records until an error, which is io.EOF at the end. It returns the checksum
// after the last valid record.
func (c *contents) readRecords(decoder wal.Decoder, crc uint32, first bool, keys keyring) (uint32, error) {
	var record walpb.Record
	for number := 0; ; number++ {
		if err := decoder.Decode(&record); err != nil {
			return crc, err
		}
		if decoder.LastOffset()%8 != 0 {
			return crc, errors.New("a record has the wrong padding")
		}
		if record.GetType() == wal.CrcType {
			// A segment starts with the final checksum of the previous one.
			if number != 0 || !first && record.GetCrc() != crc {
				return crc, errors.New("it does not follow the segment before it")
			}
			decoder.UpdateCRC(record.GetCrc())
		} else if err := c.take(&record, keys); err != nil {
			return crc, err
		}
		crc = decoder.LastCRC()
	}
}

// take applies a record to c. The checksum does not cover a record's type, so take checks that the
// data fits it.
func (c *contents) take(record *walpb.Record, keys keyring) error {
	switch record.GetType() {
	case wal.MetadataType:
		if c.member != nil && !bytes.Equal(c.member, record.Data) {
			return errors.New("it names another member than the segment before it")
		}
		c.member = record.Data
		return nil
	case wal.SnapshotType:
		start := &walpb.Snapshot{}
		if err := decode(record, start); err != nil {
			return err
		}
		if !proto.Equal(start, c.start) {
			return errors.New("it belongs to another snapshot")
		}
		return nil
	case wal.StateType:
		c.hard = &raftpb.HardState{}
		return decode(record, c.hard)
	case wal.EntryType:
		entry := &raftpb.Entry{}
		if err := decode(record, entry); err != nil {
			return err
		}
		return c.add(entry, keys)
	default:
		return fmt.Errorf("a record has the unknown type %d", record.GetType())
	}
}

func decode(record *walpb.Record, m proto.Message) error {
	if err := proto.Unmarshal(record.Data, m); err != nil {
		return err
	}
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("a record of type %d holds something else", record.GetType())
	}
	return nil
}

func (c *contents) add(entry *raftpb.Entry, keys keyring) error {
	plain, mark, err := keys.open(entry.Data)
	if err != nil {
		return fmt.Errorf("entry %d: %w", entry.GetIndex(), err)
	}
	entry.Data = plain
	c.write = max(c.write, mark.write)
	c.entries, err = appendEntries(c.entries, c.start.GetIndex(), []*raftpb.Entry{entry})
	return err
}

// appendEntries appends more to the entries after start. Like in raft, they replace existing
// entries with the same index: a new leader overwrites entries that were not committed.
func appendEntries(entries []*raftpb.Entry, start uint64, more []*raftpb.Entry) ([]*raftpb.Entry, error) {
	if len(more) == 0 {
		return entries, nil
	}
	first := more[0].GetIndex()
	if first <= start || first > start+uint64(len(entries))+1 {
		return nil, fmt.Errorf("entry %d does not follow entry %d", first, start+uint64(len(entries)))
	}
	return append(entries[:first-start-1], more...), nil
}
