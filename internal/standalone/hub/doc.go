// Package hub is the token service for token:// discovery: engines announce their addresses under a
// token, managers read them. It is a small HTTP server with a single database file, for discovery
// without a key-value store.
//
// Knowing a token is sufficient to read and change the addresses of its cluster, and tokens cannot
// be listed. The package owns the file and the HTTP API. It never connects to the addresses that it
// stores, and limits everything that clients can store.
//
// The API, below /v1:
//
//	POST   /clusters                    create a token; the response is text
//	GET    /clusters/TOKEN              list the live addresses as a JSON array
//	POST   /clusters/TOKEN?ttl=SECONDS  announce the address in the body
//	DELETE /clusters/TOKEN?addr=ADDR    withdraw an address
//	DELETE /clusters/TOKEN              delete the token and its addresses
//
// The first four are compatible with the token service of standalone Docker Swarm.
package hub
