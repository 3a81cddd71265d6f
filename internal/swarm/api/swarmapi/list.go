package swarmapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
)

// listChunkSize is how many bytes of a list are buffered before they are sent: lists of tasks
// can be hundreds of MB.
const listChunkSize = 64 << 10

// list writes objects in the API's form as a JSON array. Without objects it is [], not
// null.
func list[T, A any](w http.ResponseWriter, objects []T, convert func(T) A) error {
	return writeList(w, objects, func(out *jsonWriter, o T) error { return out.value(convert(o)) })
}

// writeList writes a JSON array in parts of about listChunkSize bytes.
func writeList[T any](w http.ResponseWriter, objects []T, write func(*jsonWriter, T) error) error {
	out, begun := newJSONWriter(), false
	send := func() (ok bool) {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusOK)
		}
		_, err := out.WriteTo(w)
		return err == nil
	}
	out.WriteByte('[')
	for i, o := range objects {
		if i > 0 {
			out.WriteByte(',')
		}
		if err := write(out, o); err != nil {
			if begun {
				panic(http.ErrAbortHandler) // only an aborted connection shows the client that objects are missing
			}
			return err
		}
		if out.Len() >= listChunkSize && !send() {
			return nil // the client has disconnected
		}
	}
	out.WriteString("]\n")
	send()
	return nil
}

// jsonWriter is a buffer for JSON.
type jsonWriter struct {
	bytes.Buffer
	encoder *json.Encoder
}

func newJSONWriter() *jsonWriter {
	w := &jsonWriter{}
	w.encoder = json.NewEncoder(&w.Buffer)
	w.encoder.SetEscapeHTML(false) // like engines
	return w
}

func (w *jsonWriter) value(v any) error {
	if err := w.encoder.Encode(v); err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	w.Truncate(w.Len() - 1) // removes the encoder's newline
	return nil
}
