// Package dockerstate reads the directory in which a Docker Engine keeps its swarm, usually
// /var/lib/docker/swarm. It never writes there.
//
//	docker-state.json                             addresses
//	certificates/                                 identity and keys, as in package ca
//	raft/wal-v3-encrypted/SEQ-INDEX.wal           a manager's log, in the format of etcd's wal
//	raft/snap-v3-encrypted/TERM-INDEX.snap        the state that the log continues
package dockerstate
