// Package runoptions has the options of docker run that services don't have themselves. Users set
// them in the service label skep.run, in the syntax of docker run. The package is PURE.
package runoptions
