package skepclient_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/skepclient"
)

func TestRequests_changeNothingOnAManagerThatIsTooOld(t *testing.T) {
	for server, isTooOld := range map[string]bool{
		"skep/0.4.0 (linux)":                   true,
		"skep/" + compat.Previous + " (linux)": false,
		"Docker/20.10.24 (linux)":              false,
	} {
		var changes atomic.Int32
		c := clientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				changes.Add(1)
			}
			w.Header().Set("Server", server)
			fmt.Fprint(w, "{}")
		})

		written := c.CancelMove(t.Context(), "db")
		_, read := c.Volume(t.Context(), "db")

		for _, err := range []error{written, read} {
			if errors.Is(err, compat.ErrTooOld) != isTooOld || skepclient.IsFinal(err) != isTooOld {
				t.Errorf("%s: got %v", server, err)
			}
		}
		if got := changes.Load(); (got == 0) != isTooOld {
			t.Errorf("%s got %d changes", server, got)
		}
	}
}
