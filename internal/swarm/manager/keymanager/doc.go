// Package keymanager creates the keys with which engines encrypt their gossip and the traffic of
// encrypted networks, and rotates them every 12 hours. It runs on the leader. The dispatcher
// distributes the keys.
package keymanager
