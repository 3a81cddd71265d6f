package dockerapi

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
)

func TestCutExecs_remembersALimitedNumberOfBrokenStreams(t *testing.T) {
	dir := t.TempDir()
	breakOff := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { reportLostOutput(r) })
	h := NewCutExecs(dir, slog.New(slog.DiscardHandler)).Wrap(breakOff)
	call := func(method string, exec int, action string) int {
		w, path := httptest.NewRecorder(), fmt.Sprintf("/exec/%064x/%s", exec, action)
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, nil))
		return w.Code
	}
	for exec := range maxCutExecs + 1 {
		call(http.MethodPost, exec, "start")
	}
	oldest, next := call(http.MethodGet, 0, "json"), call(http.MethodGet, 1, "json")
	if oldest != http.StatusOK || next != http.StatusServiceUnavailable {
		t.Errorf("got the status %d for the oldest exec and %d for the next, want 200 and 503", oldest, next)
	}
	if files, err := os.ReadDir(dir); len(files) != maxCutExecs || err != nil {
		t.Errorf("got %d files and the error %v, want %d files", len(files), err, maxCutExecs)
	}
}
