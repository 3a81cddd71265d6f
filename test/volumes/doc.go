// Package volumes holds end-to-end tests of local volumes in a swarm of real engines: a replica stays with
// its data, and the data moves with it. The tests judge by the files, the rows and the engines' own events.
//
// A power cut in the lab kills all processes of a machine at once, and loses its /run and its connections.
// The machines share the host's kernel, so the page cache survives, and with it writes that were never
// synced. These tests therefore show what happens after an abrupt end, and cannot find a missing fsync.
package volumes
