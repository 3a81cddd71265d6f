// Package datagroup divides data into the sets that stay together, and says which nodes can take them. The scheduler chooses among
// those nodes. The package is PURE.
package datagroup
