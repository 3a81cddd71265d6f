// Package records reads and writes what the store has about local data: records, standbys, leases and failovers. It also
// finds the services, tasks and nodes that belong to them. It makes no choices.
package records
