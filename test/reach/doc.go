// Package reach tests on real engines that each command that reaches a task or its data works wherever the task runs,
// whichever manager is asked, and however the client connects.
package reach
