package dns

// reservedSlots is the number of queries that a client may always have waiting, whatever others do:
// enough for an application that looks up a few names at a time.
const reservedSlots = 8

// querySlots limits the queries of a client that wait for the upstream resolver. The first ones
// use slots of its own; the rest share slots with all clients of the node.
type querySlots struct {
	own, more, shared chan struct{}
}

func newQuerySlots(inAll int, shared chan struct{}) *querySlots {
	return &querySlots{
		own:    make(chan struct{}, min(inAll, reservedSlots)),
		more:   make(chan struct{}, max(inAll-reservedSlots, 0)),
		shared: shared,
	}
}

// acquire reserves a slot and returns the function that releases it, or nil if none is free.
func (p *querySlots) acquire() (leave func()) {
	if tryAcquire(p.own) {
		return func() { <-p.own }
	}
	if !tryAcquire(p.more) {
		return nil
	}
	if !tryAcquire(p.shared) {
		<-p.more
		return nil
	}
	return func() { <-p.shared; <-p.more }
}

func tryAcquire(room chan struct{}) bool {
	select {
	case room <- struct{}{}:
		return true
	default:
		return false
	}
}
