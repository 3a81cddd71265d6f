// Package deploy holds end-to-end tests of skep deploy on real engines. They run the executable and the stock docker
// command, and judge by exit statuses, output, tasks and the responses of the services.
//
// test/clients compares the containers with those of Docker Compose.
package deploy
