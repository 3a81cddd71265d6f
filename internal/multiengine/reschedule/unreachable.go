package reschedule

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

// AddUnreachable adds records returned by another manager's UnreachableContainers and returns
// how many were added. It skips containers that are already known, and those on engines that
// answer this manager, because the engines have newer information.
func (s *Rescheduler) AddUnreachable(records []ContainerRecord) (n int) {
	h := s.snapshot()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rec := range records {
		_, host := h.engineOf(&rec)
		if rec.ID == "" || rec.SwarmID == "" || rec.EngineID == "" || host == hostAnswers || s.records[rec.ID] != nil {
			continue
		}
		s.records[rec.ID], s.unsaved[rec.ID] = &rec, true
		n++
	}
	if n > 0 {
		s.Trigger()
	}
	return n
}
