// Package failover tests the rules of docs/design/failover.md on three real managers, most of them with the stack of package shop.
//
// Each case has to outlast a lease, so make ci runs only two. For all of them, with failover: auto and with the shortest lease:
//
//	SKEP_TEST_LONG=1 go test -timeout 2h -v ./test/failover
package failover
