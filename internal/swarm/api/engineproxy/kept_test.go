package engineproxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"testing"
)

// A request must not depend on earlier requests on the same connection.
func TestKeepAlive_handlesManyRequests(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/lasting" {
			return
		}
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		if _, err := io.ReadAll(r.Body); err != nil || r.Context().Err() != nil {
			fmt.Fprint(w, "the user has gone")
		}
	})
	conn, in := s.dial("")
	ask := func(request string) string {
		t.Helper()
		fmt.Fprint(conn, request)
		resp, err := http.ReadResponse(bufio.NewReader(in), nil)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	for range 500 {
		ask("GET /quick HTTP/1.1\r\nHost: x\r\n\r\n")
		ask("POST /quick HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
		if withoutEmptyValues := ask("GET /lasting HTTP/1.1\r\nHost: x\r\n\r\n"); withoutEmptyValues != "" {
			t.Fatal(withoutEmptyValues)
		}
	}
}
