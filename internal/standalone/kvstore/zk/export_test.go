package zk

// Exports for the tests of the parsers.
var (
	ReadConnectResponse = parseSessionTimeout
	SortQueue           = sortQueue
)
