package loglines

import (
	"bytes"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// FuzzTerminal checks that a terminal's output is restored from the parts into which the engine
// splits it.
func FuzzTerminal(f *testing.F) {
	const head = "2026-01-02T03:04:05Z a=1 "
	f.Add([]byte("a\nb c\n\n"), uint16(0))
	f.Add([]byte("  \n"+head), uint16(enginePart))
	f.Fuzz(func(t *testing.T, text []byte, more uint16) {
		text = append(text, bytes.Repeat([]byte("x"), int(more))...)
		var body bytes.Buffer
		for line := range bytes.Lines(text) {
			for len(line) > 0 {
				part := line[:min(len(line), enginePart)]
				body.WriteString(head)
				body.Write(part)
				line = line[len(part):]
			}
		}
		var got []byte
		emitter := NewEmitter(func(m *swarmv1.LogMessage) error {
			if len(m.GetAttrs()) != 1 {
				t.Errorf("details %v", m.GetAttrs())
			}
			got = append(got, m.GetData()...)
			return nil
		})
		if err := emitter.Copy(&body, true); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, text) {
			t.Errorf("got %[2]q, want %[1]q", text, got)
		}
	})
}

// FuzzHead parses arbitrary message headers.
func FuzzHead(f *testing.F) {
	f.Add([]byte("2026-01-02T03:04:05Z a=%2,=,b "))
	f.Fuzz(func(t *testing.T, message []byte) {
		head, text := splitHeader(message)
		if len(head)+len(text) > len(message) || !bytes.HasSuffix(message, text) {
			t.Errorf("%q was split into %q and %q", message, head, text)
		}
		parseHeader(head)
	})
}
