package leaderproxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/skep/skep/internal/docker/rawstream"
)

// statusClientGone is the status that proxies log for a client that has disconnected. It is never
// delivered.
const statusClientGone = 499

// writeError responds with an error in Docker's format.
func writeError(w http.ResponseWriter, status int, message string) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(map[string]string{"message": message})
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes())
}

// unreachable returns the error text that scripts expect.
func unreachable(reason, address string) string {
	return fmt.Sprintf("Unable to reach primary cluster manager (%s): %s", reason, address)
}

// writeFailure responds after a failed attempt that must not be retried.
func (h *Handler) writeFailure(w http.ResponseWriter, j *request, f failure) {
	switch {
	case !j.upgrade && j.ended().Err() != nil:
		h.writeEnded(w, j)
	case j.isWrite() && !isUnsent(f.err):
		writeError(w, http.StatusInternalServerError, unreachable(f.err.Error()+"; it is not known whether the request was carried out: check before you retry", f.address))
	default:
		writeError(w, http.StatusServiceUnavailable, unreachable(f.err.Error(), f.address))
	}
}

// writeEnded responds to a request that ended while it was waiting for a primary.
func (h *Handler) writeEnded(w http.ResponseWriter, j *request) {
	if rawstream.StopOf(j.r).Err() != nil {
		writeError(w, http.StatusServiceUnavailable, errStopping.Error())
		return
	}
	w.WriteHeader(statusClientGone)
}

// writeTimeout responds to a request that has waited for cfg.Wait.
func (h *Handler) writeTimeout(w http.ResponseWriter, j *request, last failure) {
	if last.err == nil {
		last = failure{fmt.Errorf("none was elected within %s; check that the discovery store is reachable, then try again", h.cfg.Wait), "unknown"}
	}
	if j.forwarded() {
		w.Header().Set(notPrimary, "true")
	}
	writeError(w, http.StatusServiceUnavailable, unreachable(last.err.Error(), last.address))
}

// writeNotPrimary responds to a manager that has forwarded a request although this one is not the
// primary.
func (h *Handler) writeNotPrimary(w http.ResponseWriter, j *request, address string) {
	w.Header().Set(notPrimary, "true")
	writeError(w, http.StatusServiceUnavailable, unreachable(
		fmt.Sprintf("%s received a request from %s, but is not the primary; try again", h.cfg.Advertise, j.r.Header.Get(forwardedBy)), address))
}
