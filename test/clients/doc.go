// Package clients runs third-party clients of the Docker API against skep. One
// table lists each client's steps and their expected output. Every client runs
// against a plain Docker Engine first, because a failure there is not caused by
// skep, then against `skep manage` with two engines, and then against a manager
// of `skep daemon` in a swarm of two nodes. With -short the plain engine is
// skipped: its results change only with the clients.
//
// TestPlatforms runs Traefik, OpenTofu and replays of two installers on such a
// swarm, and TestConsul uses a real Consul for `skep manage`. Their programs and
// Compose 5 are from conda-forge (`scripts/setup.sh conda`); without them the
// tests are skipped.
//
// The package is a separate module, because only these tests need the clients'
// dependencies. It runs skep and its lab as programs.
package clients
