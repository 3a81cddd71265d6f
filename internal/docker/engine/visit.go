package engine

import "context"

// Visit calls do with an engine that is not followed: it has an identity and takes calls, but has no inventory.
func Visit(ctx context.Context, cfg Config, do func(*Engine) error) error {
	cfg.Observer = struct{ Observer }{} // only Run and the inventory notify it
	e, err := New(cfg)
	if err != nil {
		return err
	}
	defer e.transport.CloseIdleConnections()
	id, err := e.askIdentity(ctx)
	if err != nil {
		return err
	}
	e.identity.Store(id)
	return do(e)
}
