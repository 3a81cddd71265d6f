// Package swarmapi handles the Docker API's routes for swarm mode: /swarm, /nodes, /secrets,
// /configs, /services and /tasks. It also provides the swarm's part of an engine's info,
// ping and networks. Logs are in package logapi, events in eventfeed, and the history of deploys in historyapi.
//
// It converts between the API's JSON and the swarm's objects, with pure functions. It has
// no rules about what is allowed: those are in the Control service behind [Node].
package swarmapi
