// Package notify holds end-to-end tests that count the messages of a swarm at a mail server and a webhook in its lab.
package notify
