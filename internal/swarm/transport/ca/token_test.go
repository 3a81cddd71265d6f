package ca_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/transport/ca"
)

func TestToken_matchesOnlyItsOwnBundle(t *testing.T) {
	bundle := []byte("any text is the bundle of a token")
	text := ca.NewToken(bundle)
	token := must(ca.ParseToken(text))(t)
	if err := token.Verify(bundle); err != nil {
		t.Error(err)
	}
	if err := token.Verify(append(bundle, '\n')); err == nil {
		t.Error("Verify accepted another bundle")
	}
	if ca.NewToken(bundle) == text {
		t.Error("two tokens have the same secret")
	}
	// The expected digest in the encoding of Docker Engine.
	if want := "SWMTKN-1-2hs6dtxxxtkzytdytj937obkhdi5c6oruqfibsplnvvotte847-"; !strings.HasPrefix(text, want) || len(text) != len(want)+25 {
		t.Errorf("token %s", text)
	}
}

func TestParseToken_rejectsInvalidTokens(t *testing.T) {
	good := ca.NewToken([]byte("bundle"))
	for _, s := range []string{"", "SWMTKN-1-", good + "0", good[:len(good)-1], "SWMTKN-1-" + good[9:59] + "-" + "zzzzzzzzzzzzzzzzzzzzzzzzz",
		"SWMTKN-3-" + good[9:], "SWMTKN-2-1-" + good[9:], good[:20] + "A" + good[21:], good[:20] + "+" + good[21:]} {
		if _, err := ca.ParseToken(s); err == nil {
			t.Errorf("accepted %q", s)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(ca.NewToken([]byte("bundle")))
	f.Add("SWMTKN-2-1-x-y")
	f.Fuzz(func(t *testing.T, s string) {
		if token, err := ca.ParseToken(s); err == nil {
			_ = token.Verify([]byte(s))
		}
	})
}

func TestUnlockKey_roundTrips(t *testing.T) {
	key := ca.NewUnlockKey()
	if got := must(ca.ParseUnlockKey(ca.UnlockKeyString(key)))(t); !bytes.Equal(got, key) {
		t.Errorf("the unlock key %x was parsed back as %x", key, got)
	}
	if s := ca.UnlockKeyString(nil); s != "" {
		t.Errorf("UnlockKeyString(nil) = %q, want an empty string", s)
	}
}

func FuzzParseUnlockKey(f *testing.F) {
	f.Add(ca.UnlockKeyString(make([]byte, 32)))
	f.Add("SWMKEY-1-")
	f.Fuzz(func(t *testing.T, s string) {
		if key, err := ca.ParseUnlockKey(s); err == nil && ca.UnlockKeyString(key) != s {
			t.Errorf("%q and %q were parsed as the same key", s, ca.UnlockKeyString(key))
		}
	})
}

func FuzzParseCertificates(f *testing.F) {
	root, err := ca.CreateRoot()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(root.Bundle(), root.Key())
	f.Fuzz(func(t *testing.T, bundle, key []byte) {
		if loaded, err := ca.LoadRoot(bundle, nil, key, nil); err == nil && !bytes.Equal(loaded.Bundle(), bundle) {
			t.Error("LoadRoot changed the bundle")
		}
	})
}
