package consul

// Exports for tests of the HTTP details.
var (
	LeastTTL  = parseMinTTL
	NextIndex = nextIndex
)
