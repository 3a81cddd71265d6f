// Package leaderproxy forwards API requests to the primary manager, including streams and upgraded
// connections, so that users can connect to any manager.
//
// It owns forwarded requests until they end. It does not elect a primary, and never sends a request
// twice that may have been carried out once. Package replica puts it in front of the API of the
// virtual engine.
package leaderproxy
