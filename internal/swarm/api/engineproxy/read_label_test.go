package engineproxy_test

import (
	"io"
	"net/http"
	"testing"
)

func TestCreate_refusesTheLabelOfTheReadingSocket(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	const label = `{"Labels":{"skep.socket":"read"},"HostConfig":`
	for body, want := range map[string]int{
		label + `{"Binds":["/var/run/docker.sock:/var/run/docker.sock:ro"]}}`: http.StatusBadRequest,
		label + `{"Mounts":[{"Source":"/run/docker.sock"}]}}`:                 http.StatusBadRequest,
		label + `{"Binds":["/data:/data"]}}`:                                  http.StatusOK,
		`{"HostConfig":{"Binds":["/run/docker.sock:/docker.sock"]}}`:          http.StatusOK,
	} {
		if status, answer := s.call("POST", "/v1.41/containers/create", body); status != want || want == 200 && answer != body {
			t.Errorf("%s: got %d %s, want %d", body, status, answer, want)
		}
	}
}
