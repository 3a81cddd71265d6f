//go:build linux

package network

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestEncryption_announcesAKeyBeforeUsingIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	synctest.Test(t, func(t *testing.T) {
		s, err := newEncryption(path)
		must(t, err)
		must(t, os.Chtimes(path, time.Now(), time.Now())) // by the clock of this test
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.rotate(ctx) }()
		first, none := s.publicKeys()
		if none != "" {
			t.Errorf("got a second key before the first rotation: %s", none)
		}
		time.Sleep(keyLifetime + time.Second)
		now, next := s.publicKeys()
		if now != first || next == "" {
			t.Fatalf("before the switch: got the current key %s and the next key %q", now, next)
		}
		time.Sleep(keyPropagation)
		if now, old := s.publicKeys(); now != next || old != first {
			t.Errorf("after the switch: got the current key %s and the previous key %s", now, old)
		}
		time.Sleep(keyPropagation)
		if now, old := s.publicKeys(); now != next || old != "" {
			t.Errorf("after the rotation: got the current key %s and another key %s", now, old)
		}
		again, err := newEncryption(path)
		must(t, err)
		if now, _ := again.publicKeys(); now != next {
			t.Errorf("after a restart: got the current key %s", now)
		}
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestEncryption_keepsARenewedKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	s, err := newEncryption(path)
	must(t, err)
	before, _ := s.publicKeys()
	must(t, s.renewKey())
	restarted, err := newEncryption(path)
	must(t, err)
	now, _ := s.publicKeys()
	if stored, _ := restarted.publicKeys(); now == before || stored != now {
		t.Errorf("the key was %s, is %s, and is %s after a restart", before, now, stored)
	}
}
