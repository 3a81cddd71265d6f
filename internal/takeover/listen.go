package takeover

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/skep/skep/internal/docker/dockerhost"
)

const maxMessage = 64 << 10 // bytes of an error message

// listen moves the manager of this machine's skep to another port while it runs. Docker's client
// does not have this request.
func (v *view) listen(ctx context.Context, port string) error {
	body, err := json.Marshal(map[string]string{"ListenAddr": net.JoinHostPort("0.0.0.0", port)})
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://skep/swarm/listen", bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := dockerhost.RawClient(v.takeover.skep).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	var refusal struct{ Message string }
	if json.NewDecoder(io.LimitReader(resp.Body, maxMessage)).Decode(&refusal) != nil || refusal.Message == "" {
		return fmt.Errorf("skep answered %s", resp.Status)
	}
	return errors.New(refusal.Message)
}
