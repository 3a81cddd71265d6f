package userapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawjson"
)

// response is a whole response of the full API. Its handlers limit the size of what engines send.
type response struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *response) Header() http.Header    { return r.header }
func (r *response) WriteHeader(status int) { r.status = status }

// ask returns the response of the full API to a GET.
func (a *API) ask(r *http.Request) *response {
	r = plainGet(r)
	answer := &response{header: http.Header{}, status: http.StatusOK}
	a.full.ServeHTTP(answer, r)
	return answer
}

// plainGet returns a copy of a request that can only be answered with JSON in plain text.
func plainGet(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	r.Method, r.Body, r.ContentLength, r.TransferEncoding = http.MethodGet, http.NoBody, 0, nil
	r.Header = http.Header{"User-Agent": r.Header["User-Agent"]}
	return r
}

// filter serves a GET, and writes what keep leaves of a successful response.
func (a *API) filter(w http.ResponseWriter, r *http.Request, keep func(body []byte) ([]byte, error)) error {
	answer := a.ask(r)
	body := answer.Bytes()
	if answer.status == http.StatusOK {
		var err error
		body, err = keep(body)
		if err != nil {
			return err
		}
		body = append(body, '\n')
	}
	answer.header.Del("Content-Length")
	maps.Copy(w.Header(), answer.header)
	return dockerapi.WriteRaw(w, answer.status, body)
}

// fields lists the fields of a JSON object that users may see. A nil value allows all of that field. Any other
// value lists the fields of the object in that field, or of each object of its array.
type fields map[string]fields

// whole returns fields that allow all of each named field.
func whole(names ...string) fields {
	f := make(fields, len(names))
	for _, name := range names {
		f[name] = nil
	}
	return f
}

// with adds a field of which only a part is allowed, and returns f.
func (f fields) with(name string, part fields) fields {
	f[name] = part
	return f
}

// keep returns an object, or an array of objects, without the fields that f does not list.
func (f fields) keep(data []byte) ([]byte, error) {
	data = bytes.TrimSpace(data)
	switch {
	case f == nil || string(data) == "null":
		return data, nil
	case bytes.HasPrefix(data, []byte("[")):
		return keepEach(data, f.keep)
	}
	object, err := rawjson.ParseObject(data)
	if err != nil {
		return nil, err
	}
	out := []byte{'{'}
	for quoted, value := range object.Members() {
		part, allowed := f[string(quoted[1:len(quoted)-1])]
		if !allowed {
			continue
		}
		kept, err := part.keep(value)
		if err != nil {
			return nil, err
		}
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = append(append(append(out, quoted...), ':'), kept...)
	}
	return append(out, '}'), nil
}

// keepEach returns an array with what keep returns for each element, without those for which it returns nil.
func keepEach(array []byte, keep func([]byte) ([]byte, error)) ([]byte, error) {
	var elements []json.RawMessage
	if err := json.Unmarshal(array, &elements); err != nil {
		return nil, err
	}
	var all [][]byte
	for _, element := range elements {
		kept, err := keep(element)
		if err != nil {
			return nil, err
		}
		if kept != nil {
			all = append(all, kept)
		}
	}
	return append(append([]byte{'['}, bytes.Join(all, []byte{','})...), ']'), nil
}
