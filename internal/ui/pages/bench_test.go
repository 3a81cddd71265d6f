package pages

import (
	"net/http/httptest"
	"testing"
	"time"
)

// BenchmarkLarge renders pages of 1,000 nodes with 20,000 tasks, as each change does for an open page.
func BenchmarkLarge(b *testing.B) {
	v := large(1000, time.Now())
	h := newHandler(newFakeFeed(v), Options{})
	for _, path := range []string{"/", "/tasks", "/tasks?q=service-003", "/nodes", "/services", "/services/" + v.Services[0].ID} {
		b.Run(path[:min(len(path), 12)], func(b *testing.B) {
			address := httptest.NewRequest("GET", path, nil).URL
			for b.Loop() {
				page := h.pageOf(v, address)
				h.inspect(b.Context(), page, address)
				content, err := h.render(page)
				if err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(float64(len(content))/1024, "KiB/page")
			}
		})
	}
}
