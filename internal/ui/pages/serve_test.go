package pages

import (
	"flag"
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

var serveAt = flag.String("serve", "", "address to serve made-up clusters at until the test is stopped; the large one is at large.localhost")

// TestServe shows the pages to people: go test ./internal/ui/pages -run TestServe -timeout 0 -serve 127.0.0.1:8080
func TestServe(t *testing.T) {
	if *serveAt == "" {
		t.Skip("for people: needs -serve ADDRESS")
	}
	views := map[string]*model.View{"/": shop(time.Now()), "large.localhost/": large(1000, time.Now())}
	mux := http.NewServeMux()
	for pattern, v := range views {
		mux.Handle(pattern, New(newFakeFeed(v), Options{}))
	}
	policy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		mux.ServeHTTP(w, r)
	})
	t.Fatal(http.ListenAndServe(*serveAt, policy))
}
