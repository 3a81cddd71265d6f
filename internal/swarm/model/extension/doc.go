// Package extension encodes skep's own facts in the fields of SwarmKit's objects, and decodes them to
// typed values. No other package knows how they are stored.
//
// Docker's managers drop fields that they do not know, and they may lead the swarm during a takeover.
// So these facts use fields that Docker's managers keep:
//
//	Readiness          the message of a task's status
//	TaskNotes          the index entries of a task
//	Capabilities       the plugins of a node's engine
//	carriers           the driver options of a network
//	takeover           a label of the cluster
//
// The cause of a task's status has a field of its own. Where that is missing, [CauseOf] classifies the text.
//
// All strings in this package are stored, or are read by other versions of skep. They must not change.
package extension
