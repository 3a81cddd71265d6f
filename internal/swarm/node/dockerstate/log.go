package dockerstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// segment is one file of the log.
type segment struct {
	path       string
	seq, index uint64 // index of its first entry
}

// segments lists the files of a log, oldest first.
func segments(dir string) ([]segment, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []segment
	for _, file := range files {
		s := segment{path: filepath.Join(dir, file.Name())}
		_, err := fmt.Sscanf(file.Name(), "%016x-%016x.wal", &s.seq, &s.index)
		if err == nil && file.Name() == fmt.Sprintf("%016x-%016x.wal", s.seq, s.index) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b segment) int { return cmp.Compare(a.seq, b.seq) })
	return all, nil
}

// segmentsAfter returns the segments with the entries after a snapshot.
func segmentsAfter(dir string, snapshot uint64) ([]segment, error) {
	all, err := segments(dir)
	if err != nil {
		return nil, err
	}
	first := len(all) - 1
	for first > 0 && all[first].index > snapshot {
		first--
		if all[first].seq != all[first+1].seq-1 {
			return nil, damaged(dir, fmt.Errorf("the file before %s is missing", filepath.Base(all[first+1].path)))
		}
	}
	if first < 0 || all[first].index > snapshot {
		return nil, damaged(dir, errors.New("its first files are missing"))
	}
	return all[first:], nil
}

// log is the part of a manager's log after a snapshot.
type log struct {
	start   *raftpb.SnapshotMetadata // nil stands for an empty state
	member  *swarmv1.RaftMember      // the owner
	hard    *raftpb.HardState
	entries []*raftpb.Entry // encrypted
	torn    bool
}

func readLog(dir string, start *raftpb.SnapshotMetadata) (*log, error) {
	files, err := segmentsAfter(dir, start.GetIndex())
	if err != nil {
		return nil, err
	}
	l := &log{start: start}
	var crc uint32
	for i, s := range files {
		file, err := os.Open(s.path)
		if err != nil {
			return nil, err
		}
		decoder := wal.NewDecoder(fileutil.NewFileReader(file))
		crc, err = l.readSegment(decoder, crc, i == 0)
		if i == len(files)-1 && (err == nil || errors.Is(err, io.ErrUnexpectedEOF)) {
			err = l.checkEnd(file, decoder.LastOffset())
		}
		file.Close()
		if err != nil {
			return nil, damaged(s.path, err)
		}
	}
	if l.member == nil {
		return nil, damaged(dir, errors.New("the log doesn't name its manager"))
	}
	return l, nil
}

// readSegment reads to the end of a segment, or to the reserved space there. It returns the checksum
// after the last record, which the next segment begins with.
func (l *log) readSegment(decoder wal.Decoder, crc uint32, first bool) (uint32, error) {
	for number := 0; ; number++ {
		record := &walpb.Record{}
		if err := decoder.Decode(record); errors.Is(err, io.EOF) {
			return crc, nil
		} else if err != nil {
			return crc, err
		}
		if decoder.LastOffset()%8 != 0 {
			return crc, errors.New("a record has the wrong padding")
		}
		if record.GetType() == wal.CrcType {
			if number > 0 || !first && record.GetCrc() != crc {
				return crc, errors.New("it does not follow the file before it")
			}
			decoder.UpdateCRC(record.GetCrc())
		} else if err := l.add(record); err != nil {
			return crc, err
		}
		crc = decoder.LastCRC()
	}
}

func (l *log) add(record *walpb.Record) error {
	switch record.GetType() {
	case wal.MetadataType:
		l.member = &swarmv1.RaftMember{}
		return decode(record.Data, l.member)
	case wal.StateType:
		l.hard = &raftpb.HardState{}
		return decode(record.Data, l.hard)
	case wal.EntryType:
		entry := &raftpb.Entry{}
		if err := decode(record.Data, entry); err != nil {
			return err
		}
		return l.addEntry(entry)
	case wal.SnapshotType:
		return nil // readSnapshot has chosen one
	}
	return fmt.Errorf("a record has the unknown type %d", record.GetType())
}

// checkEnd accepts the remains of a write that a power cut interrupted after the last valid record,
// but no loss of entries that were committed.
func (l *log) checkEnd(file io.ReaderAt, end int64) error {
	rest, err := io.ReadAll(io.NewSectionReader(file, end, 1<<62-end))
	if err != nil {
		return err
	}
	l.torn = len(bytes.Trim(rest, "\x00")) > 0
	last := l.start.GetIndex() + uint64(len(l.entries))
	if commit := max(l.hard.GetCommit(), lastCommit(rest)); commit > last {
		return fmt.Errorf("entries up to %d were committed, and only those up to %d are readable", commit, last)
	}
	return nil
}

// lastCommit returns the highest commit index in the part of a log that no longer has valid
// checksums.
func lastCommit(rest []byte) uint64 {
	const maxSize = 64 // of a record with a hard state
	var commit uint64
	for ; len(rest) > 8; rest = rest[min(8, len(rest)):] { // records are aligned
		size := binary.LittleEndian.Uint64(rest) & (1<<56 - 1)
		if size == 0 || size > min(maxSize, uint64(len(rest)-8)) {
			continue
		}
		record, hard := &walpb.Record{}, &raftpb.HardState{}
		if proto.Unmarshal(rest[8:8+size], record) == nil && record.GetType() == wal.StateType && decode(record.Data, hard) == nil {
			commit = max(commit, hard.GetCommit())
		}
	}
	return commit
}

// addEntry appends an entry. Like in raft, it replaces those from its index on, which were not
// committed.
func (l *log) addEntry(entry *raftpb.Entry) error {
	start := l.start.GetIndex()
	if entry.GetIndex() <= start || entry.GetTerm() < l.start.GetTerm() {
		return nil // the snapshot replaces it
	}
	at := entry.GetIndex() - start - 1
	if at > uint64(len(l.entries)) {
		return fmt.Errorf("entry %d does not follow entry %d", entry.GetIndex(), start+uint64(len(l.entries)))
	}
	l.entries = append(l.entries[:at], entry)
	return nil
}

// decode also refuses messages of another type, since a record's checksum does not cover its type.
func decode(data []byte, m proto.Message) error {
	if err := proto.Unmarshal(data, m); err != nil {
		return err
	}
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("a record holds something else than %s", m.ProtoReflect().Descriptor().Name())
	}
	return nil
}
