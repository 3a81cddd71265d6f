package stores

// Split exports split for its test.
var Split = split
