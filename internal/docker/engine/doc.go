// Package engine is the client for a single Docker Engine. It maintains the connection, the
// identity, the health state, and an inventory of the engine's containers, images, networks and
// volumes that follows its event stream.
//
// An [Engine] owns its connections and the goroutines started by [Engine.Run]. It reports
// changes to an [Observer], in order. Everything that concerns several engines, such as names
// that are unique in the cluster, belongs to package cluster.
//
// The inventory keeps the raw JSON of the engine's responses next to the decoded fields, so that
// fields unknown to this version of skep still reach the user. For the same reason requests are
// sent with net/http and not with Docker's Go client, which drops fields that its types do not
// have.
package engine
