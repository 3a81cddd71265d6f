package builds

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine/state"
)

func mustHold(t *testing.T, table *engineBindings, id string) *engineBinding {
	t.Helper()
	s, err := table.acquire(bindingKey{sessionBinding, id})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEngineBindings_waitEndsOnTimeoutCancelOrRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := &engineBindings{}
		s := mustHold(t, table, "a")
		began := time.Now()
		if e, err := table.wait(t.Context(), s); e != nil || err != nil || time.Since(began) != buildWaitTimeout {
			t.Errorf("%v, %v after %s", e, err, time.Since(began))
		}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := table.wait(gone, s); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		go func() {
			time.Sleep(time.Second)
			table.reject(s, state.Errorf(errdefs.ErrConflict, "no room"))
		}()
		began = time.Now()
		if _, err := table.wait(t.Context(), s); !errdefs.IsConflict(err) || time.Since(began) != time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

func TestEngineBindings_expire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := &engineBindings{}
		s := mustHold(t, table, "never decided")
		table.release(s)
		if len(table.byKey) != 0 {
			t.Error("an unresolved binding is kept after its last use")
		}
		s = mustHold(t, table, "refused")
		table.reject(s, errors.New("no"))
		table.release(s)
		time.Sleep(bindingTTL / 2)
		if again := mustHold(t, table, "refused"); again != s {
			t.Error("a binding expired too early")
		}
		table.release(s)
		time.Sleep(bindingTTL + time.Second)
		if again := mustHold(t, table, "refused"); again == s {
			t.Error("a binding did not expire")
		}
	})
}

func TestEngineBindings_evictTheLongestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := &engineBindings{}
		var all []*engineBinding
		for i := range maxBindings {
			all = append(all, mustHold(t, table, strconv.Itoa(i)))
		}
		if _, err := table.acquire(bindingKey{buildBinding, "0"}); !errdefs.IsUnavailable(err) {
			t.Errorf("one binding more than the limit: %v", err)
		}
		for _, i := range []int{7, 3} {
			table.reject(all[i], errors.New("no"))
			table.release(all[i])
			time.Sleep(time.Minute)
		}
		if _, err := table.acquire(bindingKey{buildBinding, "0"}); err != nil {
			t.Error(err)
		}
		if table.byKey[bindingKey{sessionBinding, "7"}] != nil || table.byKey[bindingKey{sessionBinding, "3"}] == nil {
			t.Error("another binding than the longest idle one was evicted")
		}
	})
}
