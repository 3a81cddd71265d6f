// Package clienttest runs docker and skep as clients in the LAN of a lab, and checks their output.
package clienttest
