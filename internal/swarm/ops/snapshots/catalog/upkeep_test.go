//go:build linux

package catalog_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestReadSample_findsDamageInItsTurn_andNoGoodSampleEndsIt(t *testing.T) {
	c := newCatalog(t)
	must(t, c.PutPart(t.Context(), "data.tar", func(_ context.Context, to io.Writer) error {
		_, err := io.CopyN(to, rand.Reader, 1<<20)
		return err
	}))
	pack, good := largestPack(t, c.Address)
	bad := append([]byte("damage"), good[len("damage"):]...)
	must(t, os.WriteFile(pack, bad, 0o600))

	// restic puts a pack into a sample by the first byte of its name. With three samples, this reading begins with one that is good.
	const samples = 3
	var firstByte int
	_, err := fmt.Sscanf(filepath.Base(pack), "%2x", &firstByte)
	must(t, err)
	r := snapshot.Reading{Samples: samples, Next: (firstByte + samples - 1) % samples, Damage: "earlier", Unread: samples}
	r, err = c.ReadSample(t.Context(), r)
	must(t, err)
	r, err = c.ReadSample(t.Context(), r)
	if _, isDamage := errors.AsType[restic.DamageError](err); !isDamage || !strings.Contains(r.Damage, filepath.Base(pack)[:8]) {
		t.Fatalf("the sample with the damaged pack has left %+v, and the error %v", r, err)
	}
	if r.Next != firstByte%samples || r.Unread != samples {
		t.Errorf("got %+v, want that sample again, and then all others", r)
	}

	unreachable := *c
	unreachable.Client = &restic.Client{Repository: restic.Repository{Address: t.TempDir(), Password: "p"}, RunDir: c.RunDir, CacheDir: c.CacheDir}
	if after, err := unreachable.ReadAll(t.Context(), r); err == nil || after != r {
		t.Errorf("a check that could not take place has left %+v, and the error %v", after, err)
	}

	must(t, os.WriteFile(pack, good, 0o600))
	r, err = c.ReadAll(t.Context(), r)
	must(t, err)
	if r, err = c.ReadSample(t.Context(), r); err != nil || r != (snapshot.Reading{Samples: 1}) {
		t.Errorf("after the repair and a full read: got %+v and %v, want one sample for this small repository", r, err)
	}
}

// largestPack returns the path and the content of the largest file with data in a repository.
func largestPack(t *testing.T, repository string) (path string, content []byte) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(repository, "data", "*", "*"))
	must(t, err)
	for _, p := range paths {
		data, err := os.ReadFile(p)
		must(t, err)
		if len(data) > len(content) {
			path = p
			content = data
		}
	}
	must(t, os.Chmod(path, 0o600))
	return path, content
}
