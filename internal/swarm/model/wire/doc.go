// Package wire has the paths and the JSON types of the routes that skep adds to Docker's swarm API, for their server and
// their clients. Fields are only added. Features with more types have packages of their own, such as history and
// volumestatus.
package wire
