package ca_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/transport/ca"
)

func TestIdentity_loadsButNeverInstallsAnExpiredCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := newRoot(t)
		chain, key := issue(t, root, worker, time.Hour)
		time.Sleep(2 * time.Hour)
		identity := must(ca.NewIdentity(chain, key, root.Bundle()))(t)
		if _, to := identity.Validity(); !to.Before(time.Now()) {
			t.Errorf("valid until %s", to)
		}
		if err := identity.Replace(chain, key, root.Bundle()); err == nil {
			t.Error("Replace accepted an expired certificate")
		}
		if _, err := ca.Verify(chain, root.Bundle()); err == nil {
			t.Error("Verify accepted an expired certificate")
		}
	})
}

func TestSign_neverOutlivesTheRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := newRoot(t)
		authority := must(ca.ParseCertificates(root.Bundle()))(t)[0]
		time.Sleep(time.Until(authority.NotAfter) - 24*time.Hour)
		chain, _ := issue(t, root, worker, 0)
		if leaf := must(ca.Verify(chain, root.Bundle()))(t); !leaf.NotAfter.Equal(authority.NotAfter) {
			t.Errorf("valid until %s, the root until %s", leaf.NotAfter, authority.NotAfter)
		}
		time.Sleep(48 * time.Hour)
		csr, _, _ := ca.NewRequest()
		if _, err := root.Sign(csr, worker, 0); err == nil {
			t.Error("Sign succeeded with an expired root")
		}
	})
}
