package simengine

import (
	"fmt"
	"net/http"
	"strconv"
)

// waitCondition is the condition parameter of a wait request.
type waitCondition string

const (
	untilNotRunning waitCondition = "not-running"
	untilNextExit   waitCondition = "next-exit"
	untilRemoved    waitCondition = "removed"
	// untilStarted is used by the simulator's own streams.
	untilStarted waitCondition = "started"
)

// wake notifies the waiters of these conditions; the engine's mu must be held.
func (c *container) wake(met ...waitCondition) {
	for ch, want := range c.waiters {
		for _, condition := range met {
			if want == condition {
				ch <- c.exitCode // buffered: each waiter is notified once
				delete(c.waiters, ch)
				break
			}
		}
	}
}

// await returns a channel that receives the container's exit code when the condition is met; mu must
// be held. Call leave to stop waiting.
func (c *container) await(condition waitCondition) chan int {
	met := make(chan int, 1)
	if condition == untilNotRunning && !c.alive() {
		met <- c.exitCode
		return met
	}
	if c.waiters == nil {
		c.waiters = map[chan int]waitCondition{}
	}
	c.waiters[met] = condition
	return met
}

func (e *Engine) leave(c *container, waiters ...chan int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, ch := range waiters {
		delete(c.waiters, ch)
	}
}

// wait sends its response header immediately, so that clients know that they will miss nothing, and
// the body when the condition is met.
func (e *Engine) wait(w http.ResponseWriter, r *http.Request, ref string) {
	condition := waitCondition(r.URL.Query().Get("condition"))
	switch condition {
	case "":
		condition = untilNotRunning
	case untilNotRunning, untilNextExit, untilRemoved:
	default:
		fail(w, http.StatusBadRequest, fmt.Sprintf("invalid condition: %q", condition))
		return
	}
	e.mu.Lock()
	c, err := e.find(ref)
	if err != nil {
		e.mu.Unlock()
		writeError(w, err)
		return
	}
	ended := c.await(condition)
	e.mu.Unlock()
	defer e.leave(c, ended)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush()
	select {
	case <-r.Context().Done():
	case code := <-ended:
		_, _ = w.Write([]byte(`{"StatusCode":` + strconv.Itoa(code) + "}\n")) // errors only mean that the client has disconnected
	}
}
