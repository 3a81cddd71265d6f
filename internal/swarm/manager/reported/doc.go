// Package reported has the checks that all data from nodes passes before it is stored: it loses its
// unknown fields, and counts against its node's rate of writes.
package reported
