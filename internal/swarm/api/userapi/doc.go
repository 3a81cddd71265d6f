// Package userapi is the Docker API for clients that are not admins. It has a list of the routes that each role may
// use, and denies all others. It passes the allowed requests to the API of admins, and limits what they reach and
// return: objects of the swarm through package scope, containers and volumes by itself.
package userapi
