// Package dataspec decides what the data of a service means for its stored specs: what a rollback keeps, what a prune must
// keep, and which records replace stored pins.
package dataspec
