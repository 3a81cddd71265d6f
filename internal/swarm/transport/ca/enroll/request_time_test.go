package enroll

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// crashed accepts a request and then stops responding.
type crashed struct{ swarmv1.NodeCAClient }

func (crashed) NodeCertificateStatus(context.Context, *swarmv1.NodeCertificateStatusRequest, ...grpc.CallOption) (*swarmv1.NodeCertificateStatusResponse, error) {
	return nil, status.Error(codes.Unavailable, "connection refused")
}

func TestAwait_failsWhenTheManagerHasCrashed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), issueTimeout)
		defer cancel()
		began := time.Now()
		if _, err := await(ctx, crashed{}, "n", []byte("csr"), maxRenewErrors); status.Code(err) != codes.Unavailable {
			t.Errorf("got %v", err)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("await returned after %s, want at most 10s", took)
		}
	})
}

func TestAwait_keepsPollingTheManagerThatCreatedTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), issueTimeout)
		defer cancel()
		if _, err := await(ctx, crashed{}, "n", []byte("csr"), 1<<30); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
