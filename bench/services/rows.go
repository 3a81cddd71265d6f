package services

import (
	"errors"
	"slices"
)

// system is a column of the comparison.
type system string

const (
	skep     system = "skep"
	baseline system = "baseline" // another build of skep
	docker   system = "docker"
	nomad    system = "nomad"
	engines  system = "engines" // no orchestrator, as a lower bound
)

func allSystems() []system { return []system{skep, baseline, docker, nomad, engines} }

func (s system) title() string {
	return map[system]string{
		skep: "skep", baseline: "the baseline", docker: "Docker's swarm mode", nomad: "Nomad",
		engines: "the engines alone",
	}[s]
}

// has reports whether a row is measured with the system. Nomad has no overlay networks, and its rows are few
// because they take long.
func (s system) has(r row) bool {
	switch s {
	case engines:
		return slices.Contains([]row{create30, create100, ps, withNetwork}, r)
	case baseline:
		return r == settled || r == ps
	case docker:
		return r != ps // its managers list only their own containers
	case nomad:
		return slices.Contains([]row{create30, create100, update, lostWorker}, r)
	}
	return true
}

// row is a figure of the comparison.
type row string

const (
	create30    row = "create30"
	create100   row = "create100"
	settled     row = "settled"
	ps          row = "ps"
	withNetwork row = "network"
	scale       row = "scale"
	update      row = "update"
	lostWorker  row = "worker"
	lostLeader  row = "leader"
	recovered   row = "recovery"
)

func allRows() []row {
	return []row{create30, create100, settled, ps, withNetwork, scale, update, lostWorker, lostLeader, recovered}
}

func (r row) title() string {
	return map[row]string{
		create30:    "30 replicas created → all run",
		create100:   "100 replicas created → all run",
		settled:     "100 replicas created → 4 s after all run",
		ps:          "docker ps with 100 containers, 50 times",
		withNetwork: "100 replicas with an overlay network and a published port",
		scale:       "scaled from 10 to 100 → all run",
		update:      "30 replicas updated, 10 at a time",
		lostWorker:  "a worker loses power → 30 replicas run elsewhere",
		lostLeader:  "the leader loses power → a scale is accepted",
		recovered:   "the leader loses power → 40 replicas run elsewhere",
	}[r]
}

// rowError is an error that has occurred in a row.
type rowError struct {
	row row
	err error
}

func (e *rowError) Error() string { return e.row.title() + ": " + e.err.Error() }
func (e *rowError) Unwrap() error { return e.err }

// inRow adds a row to err, unless err is nil or has one: the measurements of rows can be nested.
func inRow(r row, err error) error {
	if _, hasRow := errors.AsType[*rowError](err); hasRow || err == nil {
		return err
	}
	return &rowError{r, err}
}
