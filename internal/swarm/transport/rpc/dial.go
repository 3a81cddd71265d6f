package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

const (
	// connectTimeout bounds the TCP connect. A machine that is switched off never answers.
	connectTimeout = 2 * time.Second
	// setupTimeout bounds the whole connection setup. A manager is slow when thousands of nodes
	// reconnect at once, and slower if they start over.
	setupTimeout = 30 * time.Second
	// tlsRecord is the size of a TLS record: a larger buffer would save no system call.
	tlsRecord = 16 << 10
)

// Dial returns a client connection to a node at host:port, or at unix:PATH for a control socket. It
// connects with the first call and reconnects when the connection is lost. Proxy settings of the
// environment are ignored. The caller closes the connection.
func Dial(addr string, config *tls.Config, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	if addr == "" {
		return nil, fmt.Errorf("connect to a node: empty address")
	}
	all := append(dialOptions(),
		grpc.WithTransportCredentials(clientCredentials{config}),
		grpc.WithContextDialer(dial),
	)
	if config.ServerName != "" {
		all = append(all, grpc.WithAuthority(config.ServerName))
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, append(all, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	return conn, nil
}

// WaitReady connects conn and blocks until it is ready or has failed, and reports whether it is
// ready. A call alone would wait longer for a machine that is down.
func WaitReady(ctx context.Context, conn *grpc.ClientConn) bool {
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if state == connectivity.TransientFailure || !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
	return true
}

func dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{Timeout: connectTimeout}
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		return d.DialContext(ctx, "unix", path)
	}
	return d.DialContext(ctx, "tcp", addr)
}

// clientCredentials sets up TLS for client connections. Like [serverCredentials.ServerHandshake] it
// does not require an ALPN protocol: engines before 23.0 negotiate one only until they have renewed
// their certificate.
type clientCredentials struct{ config *tls.Config }

// ClientHandshake implements credentials.TransportCredentials.
func (g clientCredentials) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn := tls.Client(raw, g.config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, nil, err
	}
	state := conn.ConnectionState()
	return conn, credentials.TLSInfo{State: state, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// ServerHandshake always fails.
func (g clientCredentials) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("client credentials cannot accept connections")
}

// Info implements credentials.TransportCredentials.
func (g clientCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns g itself, which is immutable.
func (g clientCredentials) Clone() credentials.TransportCredentials { return g }

// OverrideServerName does nothing: the TLS configuration has the name.
func (g clientCredentials) OverrideServerName(string) error { return nil }

func dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithChainStreamInterceptor(useCodecForAssignments),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: setupTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithReadBufferSize(4 << 10),
		grpc.WithWriteBufferSize(tlsRecord),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(window),
	}
}
