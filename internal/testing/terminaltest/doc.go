// Package terminaltest gives tests a pseudo-terminal, on Linux.
package terminaltest
