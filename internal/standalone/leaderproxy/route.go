package leaderproxy

import (
	"net/http"
	"strings"

	"github.com/skep/skep/internal/docker/apiversion"
)

// servedLocally reports whether every manager serves this request itself: its health, and its view
// of the cluster. It compares the whole path, because a container may be named "info".
func servedLocally(r *http.Request) bool {
	if r.Method == http.MethodConnect || !strings.HasPrefix(r.URL.Path, "/") {
		return true // unknown to engines; Local returns the error
	}
	switch path := withoutVersion(r.URL.Path); path {
	case "/_ping", "/info", "/debug":
		return true
	default:
		return strings.HasPrefix(path, "/debug/")
	}
}

// withoutVersion strips the version prefix: "/v1.41/info" becomes "/info".
func withoutVersion(path string) string {
	_, rest, _ := apiversion.CutPath(path)
	return rest
}
