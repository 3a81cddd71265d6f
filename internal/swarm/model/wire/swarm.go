package wire

// ListenRequest is the body of POST /swarm/listen, a route that engines don't have. The addresses
// are like those of Docker's InitRequest, but ListenAddr is required, unless the request has only TemporaryAddr.
type ListenRequest struct{ ListenAddr, AdvertiseAddr, TemporaryAddr string }

// Reconnected is the response to POST /swarm/reconnect. Silent has the addresses at which no node has answered.
type Reconnected struct{ Silent []string }
