package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// backdate is how long before its creation a certificate becomes valid.
	backdate = time.Hour
	// maxTimer bounds each timer, because timers stand still while the machine is suspended.
	maxTimer = time.Hour
)

// Config configures a Renewer.
type Config struct {
	Identity *ca.Identity
	Files    *ca.Files
	// Connect returns a connection to a manager that uses Identity's ClientTLS. done releases it and
	// reports whether it worked. Managers connect to themselves.
	Connect func(ctx context.Context) (conn *grpc.ClientConn, done func(good bool), err error)
	Logger  *slog.Logger
}

// Renewer replaces a node's certificate after 50 to 80 % of its validity, and when Renew is called.
// The managers decide the role in the new certificate.
type Renewer struct {
	cfg       Config
	requested wake.Signal // notified by Renew
}

// NewRenewer returns a Renewer, which is idle before Run.
func NewRenewer(cfg Config) *Renewer {
	return &Renewer{cfg: cfg, requested: wake.New()}
}

// Renew triggers a renewal and does not wait for it: see Identity.Changed.
func (r *Renewer) Renew() { r.requested.Notify() }

// Run renews certificates until ctx is done, and returns nil then. It retries after failures, with a
// backoff from one second to five minutes.
func (r *Renewer) Run(ctx context.Context) error {
	from, to := r.cfg.Identity.Validity()
	at := renewalTime(from, to)
	retry := backoff.Backoff{Min: time.Second, Max: 5 * time.Minute, Jitter: 0.5}
	for ctx.Err() == nil {
		if !r.wait(ctx, at) {
			return nil
		}
		if err := r.renew(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			pause := retry.Next()
			at = time.Now().Add(pause)
			r.cfg.Logger.Warn("cannot renew this node's certificate; retrying", "err", err, "expires", to, "retry", pause)
			continue
		}
		retry.Reset()
		from, to = r.cfg.Identity.Validity()
		at = renewalTime(from, to)
		r.cfg.Logger.Info("renewed this node's certificate", "role", r.cfg.Identity.Subject().Role, "expires", to)
	}
	return nil
}

// wait blocks until a renewal is due or requested; it returns false if ctx is done.
func (r *Renewer) wait(ctx context.Context, at time.Time) bool {
	for {
		left := time.Until(at.Round(0)) // wall clock time
		if left <= 0 {
			return ctx.Err() == nil
		}
		timer := time.NewTimer(min(left, maxTimer))
		select {
		case <-ctx.Done():
			timer.Stop()
			return false
		case <-r.requested:
			timer.Stop()
			return true
		case <-timer.C:
		}
	}
}

// renewalTime returns a random time in the renewal window, so that nodes that joined together do not
// renew together.
func renewalTime(from, to time.Time) time.Time {
	if made := from.Add(backdate); made.Before(to) {
		from = made
	}
	validity := to.Sub(from)
	return from.Add(validity/2 + rand.N(validity*3/10+1))
}

// renew gets a new certificate, saves it, and installs it for new connections.
func (r *Renewer) renew(ctx context.Context) error {
	conn, done, err := r.cfg.Connect(ctx)
	if err != nil {
		return fmt.Errorf("find a manager: %w", err)
	}
	csr, key, err := ca.NewRequest()
	if err != nil {
		done(true)
		return err
	}
	_, chain, err := Request(ctx, conn, csr, "", swarmv1.NodeSpec_ACTIVE)
	if err != nil {
		done(false)
		return err
	}
	roots, err := r.trustedRoots(ctx, conn, chain)
	done(err == nil)
	if err != nil {
		return err
	}
	if err := r.check(chain, csr, roots); err != nil {
		return err
	}
	// Disk first: a certificate that other nodes have seen must survive a restart.
	if err := r.cfg.Files.Save(chain, key, roots); err != nil {
		return err
	}
	return r.cfg.Identity.Replace(chain, key, roots)
}

// trustedRoots returns the roots to install with a new certificate: the current ones, or, if the
// swarm's root was rotated while this node was down, those that the manager sends. The current roots
// have verified the connection to it.
func (r *Renewer) trustedRoots(ctx context.Context, conn *grpc.ClientConn, chain []byte) ([]byte, error) {
	roots := r.cfg.Identity.Roots()
	_, err := ca.Verify(chain, roots)
	var unknown x509.UnknownAuthorityError
	if !errors.As(err, &unknown) {
		return roots, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := swarmv1.NewCAClient(conn).GetRootCACertificate(ctx, &swarmv1.GetRootCACertificateRequest{})
	if err != nil {
		return nil, fmt.Errorf("get the swarm's new root certificate: %w", err)
	}
	_, err = ca.Verify(chain, answer.GetCertificate())
	return answer.GetCertificate(), err
}

func (r *Renewer) check(chain, csr, roots []byte) error {
	leaf, err := ca.Verify(chain, roots)
	if err != nil {
		return err
	}
	subject, err := ca.SubjectOf(leaf)
	if err != nil {
		return err
	}
	now := r.cfg.Identity.Subject()
	if subject.NodeID != now.NodeID || subject.ClusterID != now.ClusterID || !ca.IssuedFor(leaf, csr) {
		return fmt.Errorf("the manager sent a certificate for node %s in swarm %s", subject.NodeID, subject.ClusterID)
	}
	return nil
}
