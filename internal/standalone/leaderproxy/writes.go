package leaderproxy

import "context"

func (h *Handler) beginWrite() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes++
}

func (h *Handler) endWrite() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.writes--; h.writes == 0 && h.writesDone != nil {
		close(h.writesDone)
		h.writesDone = nil
	}
}

// WaitForWrites blocks until no write request is in progress on this manager, or ctx is done. A
// primary calls it before it steps down, so that accepted requests complete.
func (h *Handler) WaitForWrites(ctx context.Context) {
	h.mu.Lock()
	if h.writes == 0 {
		h.mu.Unlock()
		return
	}
	if h.writesDone == nil {
		h.writesDone = make(chan struct{})
	}
	idle := h.writesDone
	h.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}
