// Package volumes has no code. The packages below it are the managers' work on local data, in three layers. A package
// imports only those that stand above it here.
//
// The records:
//
//	records                    reads and writes them
//
// The decisions, which are functions of the store's state, and ask no node:
//
//	decide/stackdata           the data of a stack, and whether it can be read and replaced
//	decide/datagroup           what belongs together, and which nodes can take it
//	decide/failover            the leases, and whether a standby may become current
//	decide/replacement         the transactions that change which data is current
//	decide/advice              the ways out for a user
//	decide/tasksite            where a task must run, and when it must stop
//	decide/dataspec            what rollbacks and prunes keep
//
// The loops of the leader, which carry decisions out on the nodes. They do not call each other:
//
//	loops/volumecontroller     keeps the records true
//	loops/replacecontroller    carries out moves, failovers, imports and restores
//	loops/standbycontroller    renews the standbys
//	loops/failovercontroller   maintains the leases
//	volumeapi                  serves the commands of users
//
// They share loops/precheck, which asks the nodes whether an operation would work.
package volumes
