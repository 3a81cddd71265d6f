package ca

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// Every key file is either rejected or can be encoded again without loss.
func FuzzDecodeKeyFile(f *testing.F) {
	kek := bytes.Repeat([]byte{1}, unlockLen)
	_, key, err := NewRequest()
	if err != nil {
		f.Fatal(err)
	}
	for _, kek := range [][]byte{nil, kek} {
		file := keyFile{key: key, kek: kek, version: 7, log: raftkeys.Keys{Current: []byte("current"), Pending: []byte("pending"), NeedsRotation: true}}
		text, err := file.encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		file, err := decodeKeyFile(text, kek)
		if err != nil {
			return
		}
		again, err := file.encode()
		if err != nil {
			t.Fatalf("a decoded file can't be encoded: %v", err)
		}
		same, err := decodeKeyFile(again, kek)
		if err != nil {
			t.Fatalf("an encoded file can't be decoded: %v", err)
		}
		if diff := cmp.Diff(file.log, same.log); diff != "" {
			t.Error(diff)
		}
	})
}
