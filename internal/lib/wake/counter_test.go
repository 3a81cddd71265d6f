package wake_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

func TestCounter_waitsForTheLastOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c wake.Counter
		if !c.Wait(t.Context()) {
			t.Error("a new counter is not idle")
		}
		c.Add()
		time.AfterFunc(1*time.Second, c.Add)
		time.AfterFunc(2*time.Second, c.Done)
		time.AfterFunc(4*time.Second, c.Done)
		short, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if c.Wait(short) {
			t.Error("Wait reports the end of an operation that is in progress")
		}
		if !c.Wait(t.Context()) {
			t.Error("Wait does not report the end of the last operation")
		}
	})
}
