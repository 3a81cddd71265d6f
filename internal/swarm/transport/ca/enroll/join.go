package enroll

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// joinAttempts is how often each manager is tried before a join fails.
	joinAttempts = 5
	// A manager that takes longer than slowResponse is overloaded by other joining nodes, and is
	// retried until joinTimeout.
	slowResponse = time.Second
	joinTimeout  = 3 * time.Minute
)

// Joined is the credentials of a node that has joined a swarm, in PEM.
type Joined struct {
	NodeID            string
	Chain, Key, Roots []byte
}

// Join gets the first certificate from the first manager that responds. The token authenticates the
// manager. Permanent errors, such as a wrong token, are returned at once.
func Join(ctx context.Context, addrs []string, token string, availability swarmv1.NodeSpec_Availability) (*Joined, error) {
	if _, err := ca.ParseToken(token); err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		return nil, errors.New("no manager address to join")
	}
	// The same request for all attempts: managers recognize it and create only one node.
	csr, key, err := ca.NewRequest()
	if err != nil {
		return nil, err
	}
	joined := &Joined{Key: key}
	pause := backoff.Backoff{Min: 500 * time.Millisecond, Max: 4 * time.Second, Jitter: 0.5}
	began := time.Now()
	for round := 1; ; round++ {
		tried := time.Now()
		for _, addr := range addrs {
			if err = joined.request(ctx, addr, token, csr, availability); err == nil {
				return joined, nil
			}
			if ctx.Err() != nil || isPermanent(err) {
				return nil, err
			}
		}
		busy := time.Since(tried) > slowResponse && time.Since(began) < joinTimeout
		if round >= joinAttempts && !busy || pause.Wait(ctx) != nil {
			return nil, err
		}
	}
}

func (j *Joined) request(ctx context.Context, addr, token string, csr []byte, availability swarmv1.NodeSpec_Availability) error {
	var stranger ca.Joining
	conn, err := dial(addr, stranger.TLS())
	if err != nil {
		return err
	}
	defer conn.Close()
	if j.Roots, err = fetchRoot(ctx, conn, addr, token); err != nil {
		return err
	}
	if err := stranger.Trust(j.Roots); err != nil {
		return err
	}
	if j.NodeID, j.Chain, err = Request(ctx, conn, csr, token, availability); err != nil {
		return err
	}
	leaf, err := ca.Verify(j.Chain, j.Roots)
	if err != nil {
		return fmt.Errorf("the manager at %s sent an invalid certificate: %w", addr, err)
	}
	subject, err := ca.SubjectOf(leaf)
	if err != nil {
		return err
	}
	if subject.NodeID != j.NodeID || !ca.IssuedFor(leaf, csr) {
		return fmt.Errorf("the manager at %s sent the certificate of another node", addr)
	}
	return nil
}

// fetchRoot gets the swarm's root certificates from a manager. The connection need not be trusted:
// the token contains their digest.
func fetchRoot(ctx context.Context, conn *grpc.ClientConn, addr, token string) ([]byte, error) {
	parsed, err := ca.ParseToken(token)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := swarmv1.NewCAClient(conn).GetRootCACertificate(ctx, &swarmv1.GetRootCACertificateRequest{})
	if err != nil {
		return nil, fmt.Errorf("cannot get the swarm's root certificate from the manager at %s: check that it runs and that its port is reachable: %w", addr, err)
	}
	if err := parsed.Verify(answer.GetCertificate()); err != nil {
		return nil, err
	}
	return answer.GetCertificate(), nil
}

// dial uses a long timeout, for managers to which thousands of nodes connect at once.
func dial(addr string, config *tls.Config) (*grpc.ClientConn, error) {
	return rpc.Dial(addr, config, grpc.WithConnectParams(grpc.ConnectParams{Backoff: grpcbackoff.DefaultConfig, MinConnectTimeout: callTimeout}))
}

// isPermanent reports whether a retry would fail with the same error.
func isPermanent(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated:
		return true
	}
	return errors.Is(err, ca.ErrOtherSwarm)
}
