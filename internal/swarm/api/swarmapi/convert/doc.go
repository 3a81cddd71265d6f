// Package convert converts the objects of a swarm between the types of the Docker API and those that
// managers store.
//
// A function named after an object, such as Service, returns the API's type. One whose name begins
// with Stored returns what managers store; fields that the API does not have are copied from the
// object's current version.
package convert
