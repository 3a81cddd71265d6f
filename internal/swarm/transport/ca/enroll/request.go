package enroll

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// callTimeout bounds calls that normally return at once, unless thousands of nodes call.
	callTimeout = 30 * time.Second
	// statusTimeout bounds one wait for a certificate. The call is then repeated, which detects a
	// manager that has crashed.
	statusTimeout = 20 * time.Second
	// issueTimeout bounds the whole operation if the caller sets no earlier deadline.
	issueTimeout = 2 * time.Minute
	// maxRenewErrors is the number of consecutive errors from one manager after which a renewal
	// fails, so that the next attempt uses another manager.
	maxRenewErrors = 6
)

// Request sends a certificate request and waits for the certificate, up to two minutes. The token is
// empty for renewals, which the connection's client certificate authenticates. Errors from the
// manager are returned unchanged, because users know their text.
func Request(ctx context.Context, conn *grpc.ClientConn, csr []byte, token string, availability swarmv1.NodeSpec_Availability) (nodeID string, chain []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, issueTimeout)
	defer cancel()
	client := swarmv1.NewNodeCAClient(conn)
	issued, err := issue(ctx, client, &swarmv1.IssueNodeCertificateRequest{Csr: csr, Token: token, Availability: availability})
	if err != nil {
		return "", nil, err
	}
	if nodeID = issued.GetNodeId(); nodeID == "" {
		return "", nil, errors.New("the manager assigned no node ID")
	}
	maxErrors := maxRenewErrors
	if token != "" {
		// Another manager would create a second node for the same request.
		maxErrors = math.MaxInt
	}
	chain, err = await(ctx, client, nodeID, csr, maxErrors)
	return nodeID, chain, err
}

func issue(ctx context.Context, client swarmv1.NodeCAClient, request *swarmv1.IssueNodeCertificateRequest) (*swarmv1.IssueNodeCertificateResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return client.IssueNodeCertificate(ctx, request)
}

// await polls until the certificate for this request has been issued, or until maxErrors consecutive
// calls have failed.
func await(ctx context.Context, client swarmv1.NodeCAClient, nodeID string, csr []byte, patience int) ([]byte, error) {
	pause := backoff.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second, Jitter: 0.5}
	for errorsInRow := 0; ; {
		answer, err := getStatus(ctx, client, nodeID)
		switch state := answer.GetStatus().GetState(); {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("no manager has signed this node's certificate yet: %w", ctx.Err())
		case status.Code(err) == codes.DeadlineExceeded:
			continue // not issued yet
		case status.Code(err) == codes.NotFound, status.Code(err) == codes.InvalidArgument, status.Code(err) == codes.PermissionDenied:
			return nil, err
		case err != nil:
			// The manager has no leader, or is down.
			if errorsInRow++; errorsInRow >= patience {
				return nil, err
			}
		case !bytes.Equal(answer.GetCertificate().GetCsr(), csr):
			errorsInRow = 0 // this manager's replica does not have the request yet
		case state == swarmv1.IssuanceStatus_FAILED:
			return nil, fmt.Errorf("the managers cannot sign this node's certificate: %s", answer.GetStatus().GetErr())
		case state == swarmv1.IssuanceStatus_ISSUED, state == swarmv1.IssuanceStatus_ROTATE:
			return answer.GetCertificate().GetCertificate(), nil
		}
		if err := pause.Wait(ctx); err != nil {
			return nil, fmt.Errorf("no manager has signed this node's certificate yet: %w", err)
		}
	}
}

func getStatus(ctx context.Context, client swarmv1.NodeCAClient, nodeID string) (*swarmv1.NodeCertificateStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return client.NodeCertificateStatus(ctx, &swarmv1.NodeCertificateStatusRequest{NodeId: nodeID})
}
