package backup_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/lib/format"
	"github.com/skep/skep/internal/swarm/node/backup"
	"github.com/skep/skep/internal/testing/longtest"
)

func sealed(t rapid.TB, data []byte, key backup.Key) []byte {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, key)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func opened(file []byte, key backup.Key) ([]byte, error) {
	r, err := backup.NewReader(bytes.NewReader(file), key)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func TestBackup_roundTripsAndDetectsChanges(t *testing.T) {
	key := backup.NewKey()
	longtest.Check(t, func(t *rapid.T) {
		size := rapid.SampledFrom([]int{0, 1, 1000, 64<<10 - 1, 64 << 10, 64<<10 + 1, 128 << 10, 200_000}).Draw(t, "size")
		data := bytes.Repeat([]byte("secret! "), size/8+1)[:size]
		file := sealed(t, data, key)
		if got, err := opened(file, key); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("a backup of %d bytes was restored as %d bytes: %v", size, len(got), err)
		}
		if bytes.Contains(file, []byte("secret!")) {
			t.Fatal("the backup contains plaintext")
		}
		if _, err := opened(file, backup.NewKey()); err == nil {
			t.Fatal("the backup was opened with another key")
		}
		cut := rapid.IntRange(0, len(file)-1).Draw(t, "cut")
		if _, err := opened(file[:cut], key); err == nil {
			t.Fatalf("a file of %d bytes truncated to %d was accepted", len(file), cut)
		}
		flipped := bytes.Clone(file)
		flipped[cut] ^= 1
		if _, err := opened(flipped, key); err == nil {
			t.Fatalf("a flipped bit in byte %d was not detected", cut)
		}
	})
}

func TestKey_roundTrips(t *testing.T) {
	key := backup.NewKey()
	if got, err := backup.ParseKey(key.Text() + "\n"); err != nil || got != key {
		t.Errorf("%v", err)
	}
	for _, bad := range []string{"", "SKEPKEY-1-", key.Text()[1:], key.Text() + "A"} {
		if _, err := backup.ParseKey(bad); err == nil {
			t.Errorf("ParseKey accepted the invalid key %q", bad)
		}
	}
}

func TestNewReader_refusesNewerVersions(t *testing.T) {
	key := backup.NewKey()
	file := bytes.Replace(sealed(t, nil, key), []byte("skep backup 1"), []byte("skep backup 2"), 1)
	if _, err := opened(file, key); !errors.Is(err, format.ErrNewer) {
		t.Errorf("%v", err)
	}
}
