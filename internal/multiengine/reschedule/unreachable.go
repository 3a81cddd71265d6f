package reschedule

import "reflect"

// UnreachableContainers returns the records of containers whose engines don't answer. A manager
// that was started after the failure cannot query those engines itself, but may have to move the
// containers when it becomes primary.
func (s *Rescheduler) UnreachableContainers() []ContainerRecord {
	h := s.snapshot()
	s.mu.Lock()
	defer s.mu.Unlock()
	unreachable := []ContainerRecord{}
	for _, rec := range s.records {
		if _, host := h.engineOf(rec); host != hostAnswers {
			unreachable = append(unreachable, *rec)
		}
	}
	return unreachable
}

// SyncUnreachable applies the result of the primary's UnreachableContainers, and returns how many records are new.
//
// The primary's list replaces the records of containers that this manager has not seen since it started, because users
// may have removed or changed these while it was stopped. Engines that answer this manager have newer information.
func (s *Rescheduler) SyncUnreachable(records []ContainerRecord) (added int) {
	h := s.snapshot()
	s.mu.Lock()
	defer s.mu.Unlock()
	listed := map[string]bool{}
	for _, rec := range records {
		_, host := h.engineOf(&rec)
		if rec.ID == "" || rec.SwarmID == "" || rec.EngineID == "" || host == hostAnswers {
			continue
		}
		listed[rec.ID] = true
		known := s.records[rec.ID]
		if known == nil {
			added++
		}
		switch {
		case known == nil || (!known.seen && !reflect.DeepEqual(*known, rec)):
			s.records[rec.ID], s.unsaved[rec.ID] = &rec, true
		case rec.Removed && !known.Removed:
			s.markRemoved(rec.ID, known)
		}
	}
	for id, rec := range s.records {
		if _, host := h.engineOf(rec); host != hostAnswers && !rec.seen && !listed[id] {
			s.forgetLocked(id)
		}
	}
	if len(s.unsaved) > 0 {
		s.Trigger()
	}
	return added
}
