// Package nftrules counts the rules of an nftables table, so that its owner can tell whether another
// program has removed some. It changes nothing.
package nftrules
