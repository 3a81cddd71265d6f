// Package virtualengine tests `skep manage` end to end: the stock docker CLI, an
// SDK and Compose use it in front of three real engines of a lab, and their
// output must be that of a single engine.
//
// Each test environment has its own lab, a skep that is built for it, a registry
// on the lab's LAN, and an image with one small program (testdata/tiny) on all
// engines. TestMain builds the environments, runs the tests in a second process,
// and removes the environments even if that process panics or times out.
//
// Each environment runs one test at a time. A test starts with empty engines and
// need not clean up, because the next test does so first.
//
// Environment variables:
//
//	SKEP_TEST_STRICT=1        fail instead of skipping where engines cannot run
//	SKEP_BIN                  the skep to test; by default it is built
//	SKEP_TEST_RACE=1          build skep with the race detector
//	SKEP_TEST_DOCKER_CLIS     additional docker CLIs to test with, separated by colons
//	DOCKERD, DOCKERD_FLAGS    the engine to use, and additional flags for it
package virtualengine
