package file

import (
	"errors"

	"github.com/fsnotify/fsnotify"
)

// DisableNotifications makes b detect changes only at heartbeats, as on a system without free
// inotify watches.
func (b *Backend) DisableNotifications() {
	b.notify = func() (notifications, error) { return notifications{}, errors.New("too many open files") }
}

// UseEvents replaces file notifications by events.
func (b *Backend) UseEvents(events <-chan fsnotify.Event) {
	b.notify = func() (notifications, error) {
		return notifications{events: events, add: func(string) error { return nil }}, nil
	}
}
