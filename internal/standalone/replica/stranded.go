package replica

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/reschedule"
)

const (
	// strandedPath is where a primary serves the records of containers on engines that do not
	// answer, for its replicas. The records contain no more than an inspect does, and access is
	// restricted in the same way.
	strandedPath = "/skep/stranded"
	// Replicas fetch the records five times per TTL, but at most once per second. That is often
	// enough, because a replica needs a TTL to take over.
	syncsPerTTL     = 5
	syncMinInterval = time.Second
	// strandedTimeout is the timeout of one fetch.
	strandedTimeout = 10 * time.Second
	// maxStranded is the maximum size of the response in bytes.
	maxStranded = 64 << 20
)

// serveStranded serves strandedPath and passes all other requests to next.
func serveStranded(c *multiengine.Cluster, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != strandedPath || r.Method != http.MethodGet {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		// An error means that the replica has disconnected; it will retry.
		_ = json.NewEncoder(w).Encode(c.Rescheduler.UnreachableContainers())
	})
}

// syncStranded periodically copies the primary's records of containers on unreachable engines,
// until ctx is done. Without them, a replica that was started after such an engine failed could
// not reschedule its containers after a failover.
func (r *Replica) syncStranded(ctx context.Context, c *multiengine.Cluster, dial engine.DialFunc) {
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	ticker := time.NewTicker(max(syncMinInterval, r.cfg.TTL/syncsPerTTL))
	defer ticker.Stop()
	silent := false
	for {
		// The first fetch happens at once, because the primary may be the next to fail.
		changed := r.election.Changed()
		if address, known := r.election.Primary(); known && !r.election.IsPrimary() {
			records, err := fetchStranded(ctx, transport, address)
			added := 0
			if err == nil {
				added = c.Rescheduler.SyncUnreachable(records)
			}
			if added > 0 {
				r.logger.Info("received records of containers on unreachable engines", "containers", added, "from", address)
			}
			if err != nil && !silent && ctx.Err() == nil {
				r.logger.Warn("cannot fetch the primary's records of containers on unreachable engines; retrying; after a failover, containers unknown to this manager are not rescheduled", "primary", address, "err", err)
			}
			silent, changed = err != nil, nil
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-ticker.C:
		}
	}
}

func fetchStranded(ctx context.Context, transport *http.Transport, primary string) ([]reschedule.ContainerRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, strandedTimeout)
	defer cancel()
	u := url.URL{Scheme: "http", Host: primary, Path: strandedPath} // escapes the zone of an IPv6 address
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxStranded+1))
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s: %.200s", resp.Status, body)
	case len(body) > maxStranded:
		return nil, fmt.Errorf("its response is larger than %d bytes", maxStranded)
	}
	var records []reschedule.ContainerRecord
	if err := json.Unmarshal(body, &records); err != nil {
		return nil, fmt.Errorf("decode its response: %w", err) // no partial result
	}
	return records, nil
}
