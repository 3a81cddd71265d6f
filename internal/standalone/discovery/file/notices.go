package file

import "github.com/fsnotify/fsnotify"

// notifications are file system events. The zero value never has any.
type notifications struct {
	events <-chan fsnotify.Event
	errs   <-chan error
	add    func(dir string) error // has no effect if dir is already watched
	stop   func() error
}

// watchFiles returns notifications from the operating system.
func watchFiles() (notifications, error) {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return notifications{}, err
	}
	return notifications{events: w.Events, errs: w.Errors, add: w.Add, stop: w.Close}, nil
}

// close returns when all goroutines have ended.
func (n notifications) close() {
	if n.stop != nil {
		_ = n.stop() // errors have no consequence
	}
}
