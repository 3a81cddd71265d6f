package dockerapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
)

// connection is what earlier requests have left for later ones. A connection serves one request at a time.
type connection struct {
	// The images that the previous and the current request have asked a registry about.
	previousImage, currentImage string
	deployment                  string
	conn                        net.Conn // nil for requests that no Server has received
}

type connectionKey struct{}

func withConnection(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(withPeer(ctx, conn), connectionKey{}, &connection{conn: conn})
}

func connectionOf(r *http.Request) *connection {
	if c, ok := r.Context().Value(connectionKey{}).(*connection); ok {
		return c
	}
	return new(connection)
}

// beginRequest must be called once for each request of a connection. It returns the request to serve.
func beginRequest(r *http.Request) *http.Request {
	c := connectionOf(r)
	if r.ProtoMajor > 1 { // such requests are concurrent, and share nothing
		return r.WithContext(context.WithValue(r.Context(), connectionKey{}, &connection{conn: c.conn}))
	}
	c.previousImage, c.currentImage = c.currentImage, ""
	return r
}

// SetLookedUpImage records that a request asks a registry about an image.
func SetLookedUpImage(r *http.Request, image string) { connectionOf(r).currentImage = image }

// LookedUpImage returns the image that the previous request on the same connection has asked a registry
// about, or "".
func LookedUpImage(r *http.Request) string { return connectionOf(r).previousImage }

// SetDeployment records that the following requests on the same connection deploy one release of a stack.
func SetDeployment(r *http.Request, id string) { connectionOf(r).deployment = id }

// Deployment returns the last ID that SetDeployment has got for the request's connection, or "".
func Deployment(r *http.Request) string { return connectionOf(r).deployment }

// Disconnect closes the connection of a request without blocking, also if it is hijacked.
func Disconnect(r *http.Request) {
	conn := connectionOf(r).conn
	if upgraded, ok := conn.(*upgradedConn); ok {
		Disconnect(upgraded.upgrade)
	}
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn() // closing TLS would wait for a client that does not read
	}
	if conn != nil {
		_ = conn.Close()
	}
}
