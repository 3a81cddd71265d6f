// Package localvolume describes data that lives on one node: how a service uses it ([Mount]), and what the managers
// store about it ([Record]). A "volume" is a named volume of the local driver, or a directory of the machine, which
// has its path as its name. The package is PURE.
//
// Package manager/volumes reads and changes the records, and its volumecontroller keeps them current.
package localvolume
