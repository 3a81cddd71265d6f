// Package ptree provides persistent collections: copying one is free, and changes to a copy don't
// affect the original, because they copy the few tree nodes on the path.
//
// To avoid copying a node for each of several successive changes, every change has an [Edit]: nodes
// that were created by the same Edit are modified in place. A new Edit must be used after a copy
// was made, and while a collection is being read.
package ptree

// Edit identifies a series of changes. It must be unique among the writers of a collection.
type Edit uint64
