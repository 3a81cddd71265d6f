package spool

import (
	"fmt"
	"syscall"
)

// A full file system would break more than this load, so a spool leaves this much space free:
// the lower of both limits.
const (
	minFreeSpace    = 1 << 30 // bytes
	minFreeFraction = 20      // as a fraction of the file system: 1/20
	// spaceCheckInterval is the number of bytes written between two checks of the free space.
	spaceCheckInterval = 8 << 20
)

// FreeSpace returns the number of free bytes on the spool's file system.
func (s *Spool) FreeSpace() (int64, error) {
	free, _, err := s.space()
	return free, err
}

// checkSpace returns an error if writing n more bytes would leave too little free space, or exceed the
// spool's limit. Only the writer calls it.
func (s *Spool) checkSpace(n int) error {
	if s.Limit > 0 && s.written()+int64(n) > s.Limit {
		return explain(fmt.Errorf("%w: it has more than %d MB", syscall.ENOSPC, s.Limit>>20))
	}
	if s.unchecked += int64(n); s.unchecked < spaceCheckInterval || s.space == nil {
		return nil
	}
	s.unchecked = 0
	free, total, err := s.space()
	if err != nil {
		return explain(err)
	}
	if leave := min(minFreeSpace, total/minFreeFraction); free-int64(n) < leave {
		return explain(fmt.Errorf("%w: %d MB are free, and %d MB must stay so", syscall.ENOSPC, free>>20, leave>>20))
	}
	return nil
}
