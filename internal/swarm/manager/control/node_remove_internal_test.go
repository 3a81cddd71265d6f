package control

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// If the cluster object became too large to be stored, it could not be changed any more.
func TestBlockCertificate_dropsTheFirstToExpireBeyondTheLimit(t *testing.T) {
	now := time.Now()
	full := &swarmv1.Cluster{BlacklistedCertificates: make(map[string]*swarmv1.BlacklistedCertificate)}
	for i := range maxBlocked {
		full.BlacklistedCertificates[fmt.Sprintf("%025d", i)] = &swarmv1.BlacklistedCertificate{Expiry: timestamppb.New(now.Add(time.Duration(i) * time.Minute))}
	}
	blocked := blockCertificate(full, &swarmv1.Node{Id: "a"}, now).GetBlacklistedCertificates()
	if len(blocked) != maxBlocked || blocked["a"] == nil || blocked[fmt.Sprintf("%025d", 0)] != nil {
		t.Errorf("%d certificates are blocked, want %d without the first to expire", len(blocked), maxBlocked)
	}
}
