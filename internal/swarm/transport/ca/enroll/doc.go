// Package enroll requests certificates from a swarm's managers: the first one with a join token,
// renewals with the current certificate.
package enroll
