// Package engineproxy is the Docker API of one engine that is a node of a skep swarm: a proxy
// in front of that engine. Package swarm handles the swarm's own objects. Info, ping,
// events and networks combine the engine's response with the swarm's part. All other
// requests are forwarded unchanged, as raw bytes in both directions, whatever their API
// version and whether or not skep knows them.
//
// It owns the connections to the engine. The engine's own swarm mode stays hidden.
package engineproxy
