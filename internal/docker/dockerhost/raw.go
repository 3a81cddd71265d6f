package dockerhost

import (
	"context"
	"net"
	"net/http"

	"github.com/moby/moby/client"
)

// RawClient returns a client for requests that Docker's API does not have. It connects like api, whatever
// the host in the address of a request.
func RawClient(api *client.Client) *http.Client {
	dial := api.Dialer()
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
}
