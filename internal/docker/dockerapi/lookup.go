package dockerapi

import (
	"context"
	"net"
	"net/http"
)

// lookups has the images that the current and the previous request of a connection have asked a registry
// about. A connection serves one request at a time.
type lookups struct{ previous, current string }

type lookupsKey struct{}

func withConnection(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(withPeer(ctx, conn), lookupsKey{}, new(lookups))
}

// beginRequest must be called once for each request of a connection.
func beginRequest(r *http.Request) {
	if l, ok := r.Context().Value(lookupsKey{}).(*lookups); ok {
		*l = lookups{previous: l.current}
	}
}

// SetLookedUpImage records that a request asks a registry about an image.
func SetLookedUpImage(r *http.Request, image string) {
	if l, ok := r.Context().Value(lookupsKey{}).(*lookups); ok {
		l.current = image
	}
}

// LookedUpImage returns the image that the previous request on the same connection has asked a registry
// about, or "".
func LookedUpImage(r *http.Request) string {
	if l, ok := r.Context().Value(lookupsKey{}).(*lookups); ok {
		return l.previous
	}
	return ""
}
