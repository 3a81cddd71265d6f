// Package ca creates and verifies the credentials of a swarm's nodes: root and node certificates,
// join tokens, unlock keys, and the files that store them.
//
// It makes no network calls. Package enroll requests certificates from managers, and the leader's
// issuer signs them.
package ca
