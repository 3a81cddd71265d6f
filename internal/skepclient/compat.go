package skepclient

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/skep/skep/internal/lib/compat"
)

// checkVersion returns an error if a response comes from a skep that is too old.
func (c *Client) checkVersion(response http.Header) error {
	server, _, _ := strings.Cut(response.Get("Server"), " ")
	version, isSkep := strings.CutPrefix(server, "skep/")
	if isSkep && compat.IsTooOld(version) {
		return compat.TooOld(c.String())
	}
	c.isChecked.Store(true)
	return nil
}

// checkBefore asks for the version of the server if r may change something, and no response has shown it yet. A server
// that is too old would carry r out without the fields that it does not know.
func (c *Client) checkBefore(ctx context.Context, r request) error {
	if r.method == http.MethodGet || c.isChecked.Load() {
		return nil
	}
	if _, err := c.Self(ctx); errors.Is(err, compat.ErrTooOld) {
		return err
	}
	return nil // r itself reports any other problem
}
