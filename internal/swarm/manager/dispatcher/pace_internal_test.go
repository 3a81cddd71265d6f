package dispatcher

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestTaskChanges_wakesAFewStreamsAtOnceAndTheOthersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, atOnce := newTaskChanges(), (workPerProcessor*runtime.GOMAXPROCS(0)+messageWork-1)/messageWork
		woken := make(chan time.Time, 3*atOnce)
		for i := range cap(woken) {
			b := m.subscribe(fmt.Sprint(i))
			<-b.pending
			go func() { <-b.pending; woken <- time.Now() }()
		}
		began := time.Now()
		m.resyncAll()
		m.resyncAll()
		go func() { _ = m.run(t.Context()) }()
		for i := range cap(woken) {
			if got, want := (<-woken).Sub(began), time.Duration(i/atOnce)*paceInterval; got != want {
				t.Errorf("stream %d was woken after %v, want %v", i, got, want)
			}
		}
	})
}
