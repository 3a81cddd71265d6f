package wake

import (
	"sync"
	"time"
)

// Job calls a function on request, one call at a time, and has no goroutine in between. It replaces a loop around a
// Signal where there are thousands of them: each waiting goroutine keeps a stack, which every collection scans.
//
// The zero value is ready to use, and keeps requests until Start. Only stop blocks.
type Job struct {
	calls sync.WaitGroup

	mu      sync.Mutex  // guards the fields below
	work    func()      // nil unless the job is started
	due     time.Time   // of the earliest request that no call has begun to serve; zero without one
	timer   *time.Timer // nil until it is first needed
	running bool
}

// Start makes the job call work. stop waits for a call in progress; after it, the job may be started again.
func (j *Job) Start(work func()) (stop func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.work = work
	j.setTimer()
	return j.stop
}

func (j *Job) stop() {
	j.mu.Lock()
	j.work = nil
	if j.timer != nil {
		j.timer.Stop()
	}
	j.mu.Unlock()
	j.calls.Wait()
}

// Notify requests a call now, or when the call in progress has returned.
func (j *Job) Notify() { j.NotifyIn(0) }

// NotifyIn requests a call within d. A call serves all requests that were made before it began, also those for a
// later time.
func (j *Job) NotifyIn(d time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	due := time.Now().Add(d)
	if j.due.IsZero() || due.Before(j.due) {
		j.due = due
		j.setTimer()
	}
}

// setTimer schedules the next call, if one is requested and possible. The caller holds mu.
func (j *Job) setTimer() {
	if j.work == nil || j.running || j.due.IsZero() {
		return
	}
	if j.timer == nil {
		j.timer = time.AfterFunc(time.Until(j.due), j.call)
	} else {
		j.timer.Reset(time.Until(j.due))
	}
}

func (j *Job) call() {
	work := j.begin()
	if work == nil {
		return
	}
	defer j.calls.Done()
	work()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running = false
	j.setTimer()
}

// begin returns the function to call, or nil if the timer has fired just before it was stopped or reset.
func (j *Job) begin() func() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.work == nil || j.running || j.due.IsZero() {
		return nil
	}
	j.running, j.due = true, time.Time{}
	j.calls.Add(1)
	return j.work
}
