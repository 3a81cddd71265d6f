package raft

import (
	"errors"
	"io"
	"maps"
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// fakeStore is a store of names and values that checks how raft uses it.
type fakeStore struct {
	t        *testing.T
	index    uint64
	data     map[string]string // copied on write
	proposer store.Proposer    // set while it leads
	failed   bool              // a proposal in this term has failed
	open     int               // proposals without a result
}

var _ stateMachine = (*fakeStore)(nil)

func (l *fakeStore) Lead(p store.Proposer, index uint64) {
	if l.proposer != nil || l.open != 0 || index < l.index {
		l.t.Fatalf("Lead(%d) with %d open proposals and %d applied entries", index, l.open, l.index)
	}
	l.proposer, l.failed = p, false
}

func (l *fakeStore) Follow() { l.proposer = nil }

func (l *fakeStore) Apply(index uint64, req *swarmv1.InternalRaftRequest) error {
	if index <= l.index && index != 0 {
		l.t.Fatalf("entry %d was applied after entry %d", index, l.index)
	}
	if l.proposer != nil {
		l.t.Fatalf("entry %d of another leader was applied while this member leads", index)
	}
	l.set(index, req)
	return nil
}

func (l *fakeStore) set(index uint64, req *swarmv1.InternalRaftRequest) {
	l.index = index
	l.data = maps.Clone(l.data)
	for _, a := range req.GetAction() {
		l.data[a.GetSecret().GetId()] = string(a.GetSecret().GetSpec().GetData())
	}
}

// put proposes a change; done must be called exactly once.
func (l *fakeStore) put(name, value string, done func(error)) {
	answered := false
	l.open++
	req := &swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{{
		Action: swarmv1.StoreActionKind_STORE_ACTION_CREATE,
		Target: &swarmv1.StoreAction_Secret{Secret: &swarmv1.Secret{Id: name, Spec: &swarmv1.SecretSpec{Data: []byte(value)}}},
	}}}
	l.proposer.Propose(req, func(index uint64, err error) {
		if answered {
			l.t.Fatal("a proposal was completed twice")
		}
		answered = true
		l.open--
		switch {
		case err != nil:
			l.failed = true
		case l.failed:
			l.t.Fatal("a proposal succeeded after an earlier one had failed")
		case index <= l.index:
			l.t.Fatalf("entry %d was committed after entry %d", index, l.index)
		default:
			l.set(index, req)
		}
		done(err)
	})
}

func (l *fakeStore) InTakeover() bool { return false }

func (l *fakeStore) Settings() *swarmv1.RaftConfig { return nil }

func (l *fakeStore) Snapshot() view { return fakeView{l.index, l.data} }

func (l *fakeStore) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	s := &swarmv1.StoreSnapshot{}
	if err = errors.Join(err, s.UnmarshalVT(b)); err != nil {
		return err
	}
	l.data = map[string]string{}
	for _, secret := range s.GetSecrets() {
		if secret.GetId() == "" {
			l.index = secret.GetMeta().GetVersion().GetIndex()
			continue
		}
		l.data[secret.GetId()] = string(secret.GetSpec().GetData())
	}
	return nil
}

// fakeView is a view of a fakeStore.
type fakeView struct {
	index uint64
	data  map[string]string
}

func (p fakeView) bytes() []byte {
	s := &swarmv1.StoreSnapshot{Secrets: []*swarmv1.Secret{{Meta: &swarmv1.Meta{Version: &swarmv1.Version{Index: p.index}}}}}
	for _, name := range slices.Sorted(maps.Keys(p.data)) {
		s.Secrets = append(s.Secrets, &swarmv1.Secret{Id: name, Spec: &swarmv1.SecretSpec{Data: []byte(p.data[name])}})
	}
	b, err := s.MarshalVT()
	if err != nil {
		panic(err)
	}
	return b
}

func (p fakeView) Size() int64 { return int64(len(p.bytes())) }

func (p fakeView) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(p.bytes())
	return int64(n), err
}
