// Package tunnel lets managers connect to the engines of nodes without an open port.
//
// A node keeps a control connection to each manager, over the swarm port and with its node
// certificate ([Listener]). When a manager needs a connection, it sends a token on the control
// connection, and the node opens another connection for it ([Dialer]). Each stream is therefore a
// separate TCP connection with TLS: flow control and half-close work as usual, and bulk data blocks
// nothing else.
//
// The package is independent of HTTP. The server on top of a Listener decides which requests to
// allow. Nodes cannot send requests to managers this way.
package tunnel

import "time"

// Protocol is the ALPN protocol of these connections, on the port that otherwise serves gRPC.
const Protocol = "skep-engine/1"

// The first line on a connection gives its purpose. On a control connection, both sides then send
// single-line messages; empty ones are heartbeats. A manager sends the token of a connection that it
// needs, a node the token of a connection that it cannot open.
const (
	helloControl = "line"
	helloStream  = "conn "
)

const (
	// A control connection is closed if no message has arrived for heartbeatTimeout.
	heartbeatInterval = 10 * time.Second
	heartbeatTimeout  = 25 * time.Second
	// helloTimeout bounds the time until the first line of a new connection.
	helloTimeout = 10 * time.Second
	// maxMessage is the maximum length of a message in bytes.
	maxMessage = 64
)
