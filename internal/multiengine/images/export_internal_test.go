package images

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pipedSave is a save that a test writes.
type pipedSave struct {
	*io.PipeWriter
	calls int
}

func (p *pipedSave) save(ctx context.Context) (io.ReadCloser, error) {
	r, w := io.Pipe()
	p.PipeWriter = w
	p.calls++
	context.AfterFunc(ctx, func() { w.CloseWithError(&sourceError{"n1", ctx.Err()}) })
	return r, nil
}

func (p *pipedSave) send(t *testing.T, text string) {
	t.Helper()
	if _, err := io.WriteString(p, text); err != nil {
		t.Fatal(err)
	}
}

func openExport(ctx context.Context, t *testing.T, c *exportCache, id string, save saveFunc) io.ReadCloser {
	t.Helper()
	r, err := c.open(ctx, exportKey{imageID: id}, 0, save)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// useExport reads a whole archive, and reports whether that took a save.
func useExport(t *testing.T, c *exportCache, id string) (saved bool) {
	t.Helper()
	r := openExport(t.Context(), t, c, id, func(context.Context) (io.ReadCloser, error) {
		saved = true
		return io.NopCloser(strings.NewReader(id)), nil
	})
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || string(got) != id {
		t.Errorf("archive %s is %q, %v", id, got, err)
	}
	return saved
}

func TestExport_outlivesItsFirstReader(t *testing.T) {
	var c exportCache
	defer c.stop()
	var source pipedSave
	ctx, cancel := context.WithCancel(t.Context())
	first := openExport(ctx, t, &c, "a", source.save)
	source.send(t, "begin ")
	late := openExport(t.Context(), t, &c, "a", source.save)
	defer late.Close()
	cancel()
	_ = first.Close()
	source.send(t, "end")
	_ = source.Close()
	if got, err := io.ReadAll(late); err != nil || string(got) != "begin end" || source.calls != 1 {
		t.Errorf("after %d saves, the late reader got %q, %v", source.calls, got, err)
	}
}

func TestExport_endsWithItsLastReader(t *testing.T) {
	var c exportCache
	defer c.stop()
	var source pipedSave
	_ = openExport(t.Context(), t, &c, "a", source.save).Close()
	if _, err := io.WriteString(source, "more"); err == nil {
		t.Error("the save goes on")
	}
	if !useExport(t, &c, "a") {
		t.Error("an incomplete archive was kept")
	}
}

func TestExport_failsItsReadersAndTakesNoNewOnes(t *testing.T) {
	var c exportCache
	defer c.stop()
	var source pipedSave
	r := openExport(t.Context(), t, &c, "a", source.save)
	defer r.Close()
	refused := &sourceError{"n1", io.ErrUnexpectedEOF}
	source.CloseWithError(refused)
	if _, err := io.ReadAll(r); !errors.Is(err, refused) || errors.Is(err, errNotBuffered) {
		t.Errorf("error %v", err)
	}
	if !useExport(t, &c, "a") {
		t.Error("a refused archive was kept")
	}
}

func TestExport_takesNoMoreSpaceThanItsLimit(t *testing.T) {
	var c exportCache
	defer c.stop()
	var source pipedSave
	r := openExport(t.Context(), t, &c, "a", source.save)
	defer r.Close()
	s := c.byKey[exportKey{imageID: "a"}].spool
	if free, err := s.FreeSpace(); err != nil || s.Limit <= 0 || s.Limit >= free {
		t.Errorf("the limit is %d of %d free bytes, %v", s.Limit, free, err)
	}
	s.Limit = 3
	source.send(t, "more than claimed")
	if _, err := io.ReadAll(r); !errors.Is(err, errNotBuffered) {
		t.Errorf("error %v", err)
	}
}

func TestExport_isKeptForAWhileAfterItsLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c exportCache
		defer c.stop()
		useExport(t, &c, "a")
		kept := c.byKey[exportKey{imageID: "a"}].spool
		for range 3 {
			time.Sleep(exportRetention - time.Second)
			if useExport(t, &c, "a") {
				t.Error("the archive was not kept")
			}
		}
		time.Sleep(exportRetention + time.Second)
		if _, err := io.ReadAll(kept.Reader(t.Context())); err == nil || !useExport(t, &c, "a") {
			t.Error("the archive is still there")
		}
	})
}

func TestExport_isKeptAmongFewAndUntilTheStop(t *testing.T) {
	var c exportCache
	for i := range maxIdleExports + 1 {
		useExport(t, &c, strconv.Itoa(i))
	}
	if useExport(t, &c, "1") || !useExport(t, &c, "0") {
		t.Error("not just the oldest archive was dropped")
	}
	c.stop()
	if !useExport(t, &c, "1") || len(c.byKey) > 0 {
		t.Errorf("after the stop, %d archives are kept", len(c.byKey))
	}
}
