package engine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"unsafe"
)

func TestInterner_keepsOneCopyAndIsBounded(t *testing.T) {
	var w interner
	first := w.intern(strings.Clone("web"))
	if again := w.intern(strings.Clone("web")); unsafe.StringData(again) != unsafe.StringData(first) {
		t.Error("intern returned another copy of the same string")
	}
	for i := range 3 * maxWords {
		w.intern(fmt.Sprint(i))
	}
	if len(w.known) > maxWords {
		t.Errorf("%d strings are interned, want at most %d", len(w.known), maxWords)
	}
}

func TestBufferPool_dropsLargeBuffers(t *testing.T) {
	var b bufferPool
	b.put(bytes.NewBuffer(make([]byte, 2*maxKeptBody)))
	if buf := b.get(); buf.Cap() > maxKeptBody {
		t.Errorf("the pool kept a buffer of %d bytes, want at most %d", buf.Cap(), maxKeptBody)
	}
	short := b.get()
	short.WriteString("former")
	b.put(short)
	if buf := b.get(); buf.Len() != 0 {
		t.Errorf("the pool returned a buffer that still contains %q", buf)
	}
}
