package dns

import (
	"bytes"
	"encoding/binary"
	"io"
	"time"

	wire "github.com/miekg/dns"
)

// These functions read and change messages in place, so that responses reach the client
// unchanged, including parts that this package does not know.

func isReply(msg []byte) bool { return msg[2]&0x80 != 0 }

// questionEnd returns the offset after the only question of a message, or 0 if it has none.
func questionEnd(msg []byte) int {
	_, end, err := wire.UnpackDomainName(msg, headerSize)
	if err != nil || end+4 > len(msg) {
		return 0
	}
	return end + 4
}

// isResponseTo reports whether reply is a response to query. Errors may omit the question. Others must
// repeat it, but may change the case of letters; the client's are restored, because some
// clients check them.
func isResponseTo(reply, query []byte) bool {
	if len(reply) < headerSize || !isReply(reply) || !bytes.Equal(reply[:2], query[:2]) {
		return false
	}
	questions, refused := binary.BigEndian.Uint16(reply[4:]), reply[3]&0xf != wire.RcodeSuccess
	if questions == 0 {
		return refused
	}
	end := questionEnd(query)
	if questions != 1 || end == 0 || len(reply) < end ||
		!bytes.EqualFold(reply[headerSize:end-4], query[headerSize:end-4]) ||
		!bytes.Equal(reply[end-4:end], query[end-4:end]) {
		return false
	}
	copy(reply[headerSize:end], query[headerSize:end])
	return true
}

// truncated returns a truncated response to query, which makes the client use TCP.
func truncated(query []byte) []byte {
	reply := bytes.Clone(query[:questionEnd(query)])
	reply[2] |= 0x82 // response, truncated
	reply[3] = 0x80  // recursion available
	clear(reply[6:headerSize])
	return reply
}

// ttlOffsets returns the offsets of the TTLs in a response. It returns none if the message
// cannot be parsed.
func ttlOffsets(msg []byte) (places []int) {
	if len(msg) < headerSize || binary.BigEndian.Uint16(msg[4:]) != 1 {
		return nil
	}
	records := 0
	for at := 6; at < headerSize; at += 2 {
		records += int(binary.BigEndian.Uint16(msg[at:]))
	}
	at := questionEnd(msg)
	for range records {
		_, end, err := wire.UnpackDomainName(msg, at)
		if at == 0 || err != nil || end+10 > len(msg) {
			return nil
		}
		// The field has another meaning in OPT.
		if binary.BigEndian.Uint16(msg[end:]) != wire.TypeOPT {
			places = append(places, end+4)
		}
		at = end + 10 + int(binary.BigEndian.Uint16(msg[end+8:]))
	}
	if at > len(msg) {
		return nil
	}
	return places
}

// cacheTime returns how long a response may be cached. It is short even if the TTLs are long:
// that is enough for an application that queries all the time, and a name that was just
// created is found soon.
func cacheTime(reply []byte, lifetimes []int) time.Duration {
	if len(lifetimes) == 0 || len(reply) > maxCachedSize {
		return 0
	}
	rcode, truncated := int(reply[3]&0xf), reply[2]&0x02 != 0
	if truncated || rcode != wire.RcodeSuccess && rcode != wire.RcodeNameError {
		return 0
	}
	keep := maxCacheTime
	if binary.BigEndian.Uint16(reply[6:]) == 0 {
		keep = maxNegativeCacheTime
	}
	for _, at := range lifetimes {
		keep = min(keep, time.Duration(binary.BigEndian.Uint32(reply[at:]))*time.Second)
	}
	return keep
}

// readFramed reads a message from a TCP connection, where its length precedes it.
func readFramed(r io.Reader, atMost int) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(size[:]))
	if n > atMost {
		return nil, io.ErrShortBuffer
	}
	msg := make([]byte, n)
	_, err := io.ReadFull(r, msg)
	return msg, err
}

func writeFramed(w io.Writer, msg []byte) error {
	framed := binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(msg)), uint16(len(msg)))
	_, err := w.Write(append(framed, msg...))
	return err
}
