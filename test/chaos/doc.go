// Package chaos runs a stack on five real engines under a client, while a seed draws faults and operations.
//
// A run has rounds. In each, up to two operations and two faults overlap, and skep doctor must name the faults.
// Then they end, and the swarm must recover without help: see checkRecovery for what that means, and
// recoveryLimit for how long it may take. A human only unlocks managers, runs skep reconnect after all
// addresses have changed, restarts an engine that has lost its own firewall rules, and deletes the copies that
// failovers have given up.
//
// A second stack, the ledger, has failover: auto. It must never have two writers, and may lose only what is newer than
// its copy, in a failover that skep doctor tells of. Few faults outlast a lease, unless -failovers is set.
//
// TestForecast_comesTrue has a swarm of its own. It reads what skep says about the loss of a machine, breaks that machine's
// disk or cuts its power, and compares.
//
//	go test -timeout 3h ./test/chaos -v -seed 7 -faults 300
//
// A seed fixes what is drawn, but not the timing of the engines. A power cut in the lab keeps the page cache,
// so this test cannot find a missing fsync.
package chaos
