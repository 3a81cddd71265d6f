package store

import "google.golang.org/protobuf/types/known/timestamppb"

// Draft returns the view that a transaction would make of another one. It changes nothing in the store, and works on any
// manager. base must be a view of this store, or a draft of one.
func (s *Store) Draft(base *View, f func(tx *Tx) error) (*View, error) {
	tx := begin(base, base.version+1, newEditor(&s.edits), timestamppb.Now())
	if err := f(tx); err != nil {
		return nil, err
	}
	if tx.err != nil {
		return nil, tx.err
	}
	tx.finish()
	return tx.View, nil
}
