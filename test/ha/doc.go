// Package ha injects failures of managers, engines and stores while containers are created, and
// checks the guarantees for users. It uses real components: Docker Engines in a lab, etcd and
// ZooKeeper from the distribution's packages (for Consul, a fake agent within the tests), and
// processes of `skep manage --replication` and `skep join`.
//
// Managers and engines are in the lab's LAN, the stores on the host. They are only connected
// through relays, one for each manager, so that a single manager can lose the store.
//
// If engines cannot run or a store is not installed, the tests are skipped; with SKEP_TEST_STRICT=1 they fail.
package ha
