package volumecopy

import (
	"bytes"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// slowWriter takes a pause before each write.
type slowWriter struct {
	bytes.Buffer
	pause time.Duration
}

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(w.pause)
	return w.Buffer.Write(p)
}

// showWriter lets the next plan of an export find a container that writes, so that it needs a staged copy. That container is gone
// before the freeze.
func (m *machine) showWriter() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.containers = []string{"db"}
}

// exportTo changes the data once the export has begun, which only an export with a copy survives.
func (m *machine) exportTo(out io.Writer) error {
	return m.Export(m.t.Context(), tokensFor("data"), nil, func(volumestatus.Export) io.Writer {
		if err := os.Chtimes(m.dataDir()+"/file", time.Now(), time.Now()); err != nil {
			m.t.Error(err)
		}
		return out
	})
}

func TestExport_waitsForTheRoomThatAnotherOneHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2500 << 10 // the disk has room for one copy, and not for two
		m := newMachine(t, "n1")
		m.write(strings.Repeat("x", size))
		var exports sync.WaitGroup
		for range 2 {
			m.showWriter()
			exports.Go(func() {
				out := &slowWriter{pause: time.Second}
				if err := m.exportTo(out); err != nil || out.Len() < size {
					t.Errorf("got %d bytes and %v", out.Len(), err)
				}
			})
			synctest.Wait()
		}
		m.showWriter() // for the second plan of the second export
		exports.Wait()
		m.wantStaged(0)
	})
}

func TestExport_keepsItsCopyForAsLongAsItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, "n1")
		out := &outgoing{Server: m.server}
		_, err := out.stageIn(m.root + "/skep-staging")
		must(t, err)
		time.Sleep(2 * stagedLifetime)
		m.wantStaged(1)
		out.close()
		m.wantStaged(0)
	})
}
