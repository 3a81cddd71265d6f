package dockerapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

type (
	userKey    struct{}
	peerKey    struct{}
	accountKey struct{}
)

// UserOf returns the name of the authenticated user, for audit logs: the common name of
// the client certificate, the name of WithAccountName, "uid 1000" for another client on a unix socket, or else the
// remote address. It is "" for operations that skep starts itself.
func UserOf(ctx context.Context) string {
	user, _ := ctx.Value(userKey{}).(string)
	return user
}

// withUser returns a copy of ctx that carries the user and the audit record of r, for work that
// must not use r's own context.
func withUser(ctx context.Context, r *http.Request) context.Context {
	ctx = context.WithValue(ctx, auditKey{}, recordOf(r.Context()))
	return context.WithValue(ctx, userKey{}, UserOf(r.Context()))
}

// withUserMiddleware adds the user to the context of each request.
func withUserMiddleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := r.RemoteAddr
		if local := peerOf(r.Context()); local != nil {
			user = cmp.Or(accountName(r.Context()), local.user)
		}
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			user = r.TLS.PeerCertificates[0].Subject.CommonName
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, user)))
	})
}

// peer is the client of a connection to a unix socket.
type peer struct {
	user      string
	container string // ID of the container in which it runs; "" for none
	uid       int
	onHost    bool // the process is known to run outside of containers

	lookup   sync.Once
	taskName string // set by lookup
}

// HostAccount returns the UID of the client on a unix socket. It returns false for other clients, and for processes
// that run in a container or may do so.
func HostAccount(ctx context.Context) (uid int, ok bool) {
	if client := peerOf(ctx); client != nil && client.onHost {
		return client.uid, true
	}
	return 0, false
}

// WithAccountName returns a copy of ctx in which the audit log and authorization plugins know the client on a unix
// socket by a name.
func WithAccountName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, accountKey{}, name)
}

func accountName(ctx context.Context) string {
	name, _ := ctx.Value(accountKey{}).(string)
	return name
}

// peerOf returns the client of the connection of ctx, or nil if that is not to a unix socket.
func peerOf(ctx context.Context) *peer {
	client, _ := ctx.Value(peerKey{}).(*peer)
	return client
}

// withPeer adds the client on a unix socket to the connection's context. Its container is looked up at once,
// because the process may exit before its request is logged.
func withPeer(ctx context.Context, conn net.Conn) context.Context {
	if upgraded, ok := conn.(*upgradedConn); ok {
		return context.WithValue(ctx, peerKey{}, peerOf(upgraded.upgrade.Context()))
	}
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return ctx
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return ctx
	}
	client := &peer{user: "a user of this machine"}
	_ = raw.Control(func(fd uintptr) {
		if uid, cgroups, own, ok := peerCredentials(fd); ok {
			client.user, client.container = "uid "+strconv.Itoa(uid), containerIn(cgroups, own)
			client.uid, client.onHost = uid, cgroups != "" && client.container == ""
		}
	})
	return context.WithValue(ctx, peerKey{}, client)
}

// task returns the name of the client's task, or "". It calls taskOf at most once for a connection.
func (p *peer) task(ctx context.Context, taskOf func(context.Context, string) string) string {
	if p.container != "" && taskOf != nil {
		p.lookup.Do(func() { p.taskName = taskOf(context.WithoutCancel(ctx), p.container) })
	}
	return p.taskName
}

var containerID = regexp.MustCompile(`\b[0-9a-f]{64}\b`)

// containerIn returns the ID of the container in the cgroups of a process, or "". It skips containers that are also in
// own, the cgroups of this process, and takes the outermost: a container can name its inner cgroups as it likes.
func containerIn(cgroups, own string) string {
	for _, id := range containerID.FindAllString(cgroups, -1) {
		if !strings.Contains(own, id) {
			return id
		}
	}
	return ""
}
