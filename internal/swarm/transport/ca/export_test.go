package ca

// Interrupt calls before ahead of each file operation, which fails if before returns an error.
func (f *Files) Interrupt(before func(step, name string) error) { f.disk.before = before }
