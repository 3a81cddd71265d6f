// Package localvolume describes named volumes of the local driver, which keep their data on one node:
// how a service uses them ([Mount]), and what the managers store about them ([Record]). The package is PURE.
//
// Package manager/volumes reads and changes the records, and its volumecontroller keeps them current.
package localvolume
