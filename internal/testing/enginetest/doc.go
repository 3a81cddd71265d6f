// Package enginetest runs simulated Docker Engines (package simengine) in tests, on an in-memory
// network, and injects the faults that real engines have.
//
//	engines := enginetest.StartMany(t, 3)          // n1, n2, n3
//	engines[0].AddImage(enginetest.Image{Tags: []string{"busybox:latest"}})
//	engines[1].Fail("POST", "/images/create", 500, "no space left on device")
//	c := enginetest.Cluster(t, cluster.Config{}, engines...)
//
// The faults of an engine:
//
//	Down, Up       connections break and new ones are refused
//	Cut            connections break; new ones are accepted
//	Freeze, Thaw   requests are accepted and never answered
//	Delay          responses are delayed
//	Fail           requests fail with a status
//	HangUp         requests lose their connection
//	Handle         the test handles requests itself
//
// Everything is stopped at the end of the test. The engines also work in the virtual time of
// testing/synctest. They verify skep's requests and its handling of responses; the tests in test/
// verify the behaviour of real engines.
package enginetest
