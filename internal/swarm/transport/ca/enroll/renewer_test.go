package enroll_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
)

// withRenewer runs f next to a worker's Renewer, in virtual time.
func withRenewer(t *testing.T, f func(m *manager, identity *ca.Identity, r *enroll.Renewer)) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		files := must(ca.OpenFiles(t.TempDir()))(t)
		chain, key := issue(t, m.root, workerSubject)
		if err := files.Save(chain, key, m.root.Bundle()); err != nil {
			t.Fatal(err)
		}
		identity := must(files.Load(nil))(t)
		connect, stop := m.connectInProcess()
		r := enroll.NewRenewer(enroll.Config{Identity: identity, Files: files, Connect: connect, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()

		f(m, identity, r)

		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		stop()
		onDisk := must(files.Load(nil))(t)
		if got, want := onDisk.Chain(), identity.Chain(); string(got) != string(want) {
			t.Error("the saved identity differs from the installed one")
		}
	})
}

func TestRenewer_renewsBeforeExpiry(t *testing.T) {
	withRenewer(t, func(_ *manager, identity *ca.Identity, _ *enroll.Renewer) {
		for range 3 {
			_, to := identity.Validity()
			<-identity.Changed()
			if left := time.Until(to); left < ca.DefaultValidity/5-time.Hour || left > ca.DefaultValidity/2+time.Hour {
				t.Errorf("the certificate was renewed %s before its expiry", left)
			}
		}
	})
}

func TestRenewer_installsTheRoleThatManagersAssign(t *testing.T) {
	withRenewer(t, func(m *manager, identity *ca.Identity, r *enroll.Renewer) {
		began := time.Now()
		m.change(func() { m.grant.Role = swarmv1.NodeRole_MANAGER })
		changed := identity.Changed()
		r.Renew()
		<-changed
		if role := identity.Subject().Role; role != swarmv1.NodeRole_MANAGER || time.Since(began) > time.Second {
			t.Errorf("after %s the node has the role %s, want manager within 1s", time.Since(began), role)
		}
	})
}

func TestRenewer_retries(t *testing.T) {
	withRenewer(t, func(m *manager, identity *ca.Identity, r *enroll.Renewer) {
		m.change(func() { m.busy = 5 })
		began := time.Now()
		changed := identity.Changed()
		r.Renew()
		<-changed
		if took := time.Since(began); took < 5*time.Second || took > time.Minute {
			t.Errorf("the renewal took %s, want 5s to 1m", took)
		}
	})
}

// The node missed a root rotation.
func TestRenewer_installsARotatedRoot(t *testing.T) {
	withRenewer(t, func(m *manager, identity *ca.Identity, r *enroll.Renewer) {
		changed := identity.Changed()
		root := must(ca.CreateRoot())(t)
		m.change(func() { m.root = root })
		r.Renew()
		<-changed
		if string(identity.Roots()) != string(root.Bundle()) {
			t.Error("the node trusts the old root")
		}
	})
}

func TestRenewer_rejectsACertificateOfAnotherNode(t *testing.T) {
	withRenewer(t, func(m *manager, identity *ca.Identity, r *enroll.Renewer) {
		m.change(func() { m.grant.NodeID = "other" })
		r.Renew()
		time.Sleep(10 * time.Second)
		if id := identity.Subject().NodeID; id != workerSubject.NodeID {
			t.Errorf("the node installed a certificate for node %s", id)
		}
	})
}
