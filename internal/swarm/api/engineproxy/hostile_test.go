package engineproxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// If an engine, or an impostor, could turn an ordinary request into a raw stream, it
// would receive the client's next requests.
func TestProxy_rejectsUnrequestedUpgrade(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn)
	})
	if status, answer := s.call("GET", "/containers/json", ""); status != http.StatusInternalServerError || !strings.Contains(answer, "not an upgrade") {
		t.Errorf("%d %s", status, answer)
	}
}

// A second request inside the body of the first must not reach the engine as a request.
func TestProxy_treatsSmuggledRequestsAsBodies(t *testing.T) {
	asked := make(chan string, 10)
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		asked <- r.Method + " " + r.URL.Path
		fmt.Fprint(w, len(body), r.Header["X-Secret"])
	})
	const hidden = "DELETE /containers/x HTTP/1.1\r\nHost: e\r\n\r\n"
	for name, request := range map[string]string{
		"both lengths":               fmt.Sprintf("POST /one HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(hidden), len(hidden), hidden),
		"two lengths":                "POST /one HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\nContent-Length: " + fmt.Sprint(len(hidden)) + "\r\n\r\n" + hidden,
		"a length in another's name": "POST /one HTTP/1.1\r\nHost: e\r\nConnection: X-Secret\r\nX-Secret: 1\r\nContent-Length: " + fmt.Sprint(len(hidden)) + "\r\n\r\n" + hidden,
		"a line within a header":     "POST /one HTTP/1.1\r\nHost: e\r\nX-A: b\rDELETE /containers/x HTTP/1.1\r\nContent-Length: 0\r\n\r\n",
	} {
		conn, in := s.dial(request)
		if resp, err := http.ReadResponse(bufio.NewReader(in), nil); err == nil {
			answer, _ := io.ReadAll(resp.Body)
			if strings.Contains(string(answer), "[1]") {
				t.Errorf("%s: a header of the connection was forwarded", name)
			}
		}
		conn.Close()
	}
	s.stop()
	close(asked)
	for request := range asked {
		if request != "POST /one" {
			t.Errorf("the engine received the request %s, want only POST /one", request)
		}
	}
}
