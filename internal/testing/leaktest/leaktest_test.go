package leaktest

import (
	"testing"
	"time"
)

func TestSettled_findsLeakedGoroutinesOnly(t *testing.T) {
	end := make(chan struct{})
	go func() { <-end }()
	if settled(0) == nil {
		t.Error("a goroutine that never ends was not found")
	}
	// It ends only after goleak has given up for the first time.
	time.AfterFunc(time.Second, func() { close(end) })
	if err := settled(maxWait); err != nil {
		t.Error(err)
	}
}
