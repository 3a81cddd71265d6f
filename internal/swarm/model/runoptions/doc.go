// Package runoptions has the options of docker run that services don't have themselves. Users set
// them in the service label skep.run, in the syntax of docker run. Package skeplabel reads the label,
// and adds its name to the errors of this package. The package is PURE.
package runoptions
