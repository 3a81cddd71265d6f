package tunnel

import (
	"context"
	"fmt"
	"net"
)

// DialLocal connects a manager in this process to the listener, which need not run for that. Unlike a [net.Pipe], the
// connection has buffers and can be half-closed, as the streams of exec and attach require.
func (d *Listener) DialLocal(ctx context.Context, managerID string) (net.Conn, error) {
	manager, node, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("connect to this node: %w", err)
	}
	select {
	case d.accepted <- localConn{node, managerID}:
		return manager, nil
	case <-d.closed:
		err = net.ErrClosed
	case <-ctx.Done():
		err = ctx.Err()
	}
	_ = manager.Close()
	_ = node.Close()
	return nil, err
}

// localConn is the node's end of a connection of DialLocal.
type localConn struct {
	*net.UnixConn
	managerID string
}

// RemoteAddr returns the manager's node ID, as that of a [Conn] does.
func (c localConn) RemoteAddr() net.Addr { return peerAddr(c.managerID) }
