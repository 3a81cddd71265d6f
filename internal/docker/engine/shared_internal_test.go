package engine

import (
	"bytes"
	"reflect"
	"testing"
)

func TestHostTable_keepsOneCopyAndIsBounded(t *testing.T) {
	var table hostTable
	if first := table.share(HostConfig{Memory: 1}); table.share(HostConfig{Memory: 1}) != first {
		t.Error("share returned another copy of the same configuration")
	}
	for i := range int64(3 * maxHosts) {
		table.share(HostConfig{Memory: i})
	}
	if len(table.known) > maxHosts {
		t.Errorf("%d configurations are kept, want at most %d", len(table.known), maxHosts)
	}
}

func TestHostTable_tellsEveryFieldApart(t *testing.T) {
	var table hostTable
	empty := table.share(HostConfig{})
	for field := range reflect.TypeFor[HostConfig]().Fields() {
		var h HostConfig
		switch v := reflect.ValueOf(&h).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		case reflect.Map:
			v.Set(reflect.ValueOf(map[string][]PortBinding{"80/tcp": nil}))
		default:
			v.SetInt(1)
		}
		if table.share(h) == empty {
			t.Errorf("%s is lost", field.Name)
		}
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
