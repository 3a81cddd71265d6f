package pathprobe

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// message is a probe or its answer. On the wire it has a version, flags, the burst, the sequence number, the
// length of the sender's ID, that ID, and a MAC of all these. Padding may follow. The ID of a lease follows that of the
// sender after a slash.
type message struct {
	answer, large, encrypted bool
	burst                    uint64
	seq                      uint16
	sender                   string // node ID
	lease                    string
}

const (
	messageVersion = 1
	headerSize     = 13
)

const (
	flagAnswer = 1 << iota
	flagLarge
	flagEncrypted
)

// seal encodes the message, and pads it to size bytes.
func (m message) seal(key []byte, size int) []byte {
	var flags byte
	if m.answer {
		flags |= flagAnswer
	}
	if m.large {
		flags |= flagLarge
	}
	if m.encrypted {
		flags |= flagEncrypted
	}
	b := binary.BigEndian.AppendUint64([]byte{messageVersion, flags}, m.burst)
	b = binary.BigEndian.AppendUint16(b, m.seq)
	from := strings.TrimSuffix(m.sender+"/"+m.lease, "/")
	b = append(append(b, byte(len(from))), from...)
	b = append(b, sign(key, b)...)
	return append(b, make([]byte, max(0, size-len(b)))...)
}

// parse decodes a packet, which is not to be trusted before isAuthentic has accepted it.
func parse(b []byte) (message, bool) {
	if len(b) < headerSize || b[0] != messageVersion {
		return message{}, false
	}
	end := headerSize + int(b[headerSize-1])
	if len(b) < end+sha256.Size {
		return message{}, false
	}
	sender, lease, _ := strings.Cut(string(b[headerSize:end]), "/")
	return message{
		answer: b[1]&flagAnswer != 0, large: b[1]&flagLarge != 0, encrypted: b[1]&flagEncrypted != 0,
		burst: binary.BigEndian.Uint64(b[2:]), seq: binary.BigEndian.Uint16(b[10:]), sender: sender, lease: lease,
	}, true
}

// isAuthentic reports whether a packet that parse has accepted was sealed with key.
func isAuthentic(b, key []byte) bool {
	end := headerSize + int(b[headerSize-1])
	return hmac.Equal(b[end:end+sha256.Size], sign(key, b[:end]))
}

func sign(key, data []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(data)
	return mac.Sum(nil)
}
