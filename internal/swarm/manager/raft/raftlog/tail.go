package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"go.etcd.io/raft/v3/raftpb"
)

// sector is the unit that a disk writes atomically.
const sector = 512

// hole includes the offset in its error, so that Read can distinguish damage from a log that is
// being written.
func hole(end int64) error {
	return fmt.Errorf("something is missing or wrong after byte %d, and what was written later is there", end)
}

// torn reports whether the last valid record of the last segment is followed by the remains of a
// write that a power cut interrupted. Such a write was not acknowledged. It returns an error if the
// data there was complete once: the disk has then lost or changed data that may have been
// acknowledged.
//
// end and crc are the offset and checksum after the last valid record, write is the number of the
// last write found.
func torn(file *os.File, end int64, crc uint32, write uint64, keys keyring) (bool, error) {
	from, err := skipZeros(file, end)
	if err != nil || from < 0 {
		return false, err
	}
	// There is data in the preallocated space.
	info, err := file.Stat()
	if err != nil {
		return false, err
	}
	rest := make([]byte, max(8, info.Size()-end))
	if _, err := io.ReadFull(io.NewSectionReader(file, end, info.Size()-end), rest[:info.Size()-end]); err != nil {
		return false, err
	}
	// A record may be valid although the length before it is not. A power cut causes that only if
	// the length was in a sector of its own that was not written.
	alone := (end+8)%sector == 0 && binary.LittleEndian.Uint64(rest) == 0
	if data, sum, ok := recordAt(rest); ok && !alone && crc32.Update(crc, castagnoli, data) == sum {
		return false, hole(end)
	}
	// Records are aligned to eight bytes.
	for at := 8; at < len(rest); at += 8 {
		data, _, ok := recordAt(rest[at:])
		if !ok {
			continue
		}
		var entry raftpb.Entry
		if proto.Unmarshal(data, &entry) != nil {
			continue
		}
		// The checksum depends on the missing records, so use the authentication of the encryption.
		if _, mark, err := keys.open(entry.Data); err == nil && (mark.first || mark.write > write+1) {
			return false, hole(end)
		}
	}
	return true, nil
}

// skipZeros returns the offset of the first byte that is not zero, or -1.
func skipZeros(file *os.File, from int64) (int64, error) {
	buffer := make([]byte, 1<<16)
	for {
		n, err := file.ReadAt(buffer, from)
		if n > 0 && (buffer[0] != 0 || !bytes.Equal(buffer[1:n], buffer[:n-1])) {
			return from, nil
		}
		if errors.Is(err, io.EOF) {
			return -1, nil
		} else if err != nil {
			return 0, err
		}
		from += int64(n)
	}
}

// recordAt decodes the record in frame without using the length in front of it.
func recordAt(frame []byte) (data []byte, crc uint32, ok bool) {
	if len(frame) < 8 {
		return nil, 0, false
	}
	rest := frame[8:]
	var fields [3]uint64
	for i, want := range []protowire.Type{protowire.VarintType, protowire.VarintType, protowire.BytesType} {
		number, kind, n := protowire.ConsumeTag(rest)
		if n < 0 || int(number) != i+1 || kind != want {
			return nil, 0, false
		}
		rest = rest[n:]
		if fields[i], n = protowire.ConsumeVarint(rest); n < 0 {
			return nil, 0, false
		}
		rest = rest[n:]
	}
	kind, length := fields[0], fields[2]
	if kind < uint64(wal.MetadataType) || kind > uint64(wal.SnapshotType) || length > uint64(len(rest)) {
		return nil, 0, false
	}
	return rest[:length], uint32(fields[1]), true
}
