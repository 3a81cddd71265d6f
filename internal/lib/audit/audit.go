// Package audit keeps a log of API requests as JSON lines: the user, the object and the outcome of each. Entries
// have no field for bodies, headers or queries, which may contain secrets.
package audit

import (
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/skep/skep/internal/lib/faultlog"
)

// Requests that change nothing cost a client little, and need no permission if they are refused. Each class of
// them has a budget in the log, so that a flood takes weeks to rotate the changes out. Entries above the budget
// go to the overflow file.
const (
	budgetBurst  = 2 << 20 // bytes, about 8,000 entries
	budgetPerDay = 1 << 20 // bytes
)

// Log is an audit log. A nil Log discards all entries.
type Log struct {
	logger *slog.Logger

	mu       sync.Mutex // guards the fields below
	main     *rotatingFile
	overflow *rotatingFile // nil until it is needed
	budgets  map[class]*rate.Limiter
	failed   bool // the last write failed, and this was logged
}

// Open creates the file at path or appends to it. It also uses path.1, path.overflow and path.overflow.1.
func Open(path string, logger *slog.Logger) (*Log, error) {
	main, err := openRotating(path)
	if err != nil {
		return nil, err
	}
	l := &Log{logger: logger, main: main, budgets: map[class]*rate.Limiter{}}
	for _, c := range []class{reads, credentials, failures} {
		l.budgets[c] = rate.NewLimiter(rate.Limit(budgetPerDay/(24*time.Hour).Seconds()), budgetBurst)
	}
	return l, nil
}

// Write appends an entry. Errors are logged.
func (l *Log) Write(e Entry) {
	if l == nil {
		return
	}
	line, err := json.Marshal(e.shortened())
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		err = l.append(e.class(), append(line, '\n'))
	}
	if err != nil && !l.failed {
		l.logger.Error("cannot write audit log", "err", err,
			faultlog.Lasting("audit log", "Check the file of --audit-log and its disk; skep retries with the next request."))
	}
	if err == nil {
		faultlog.Ended(l.logger, "audit log")
	}
	l.failed = err != nil
}

// append writes a line to the main file, or to the overflow file if its class has used up its budget. l.mu must
// be held.
func (l *Log) append(c class, line []byte) error {
	budget := l.budgets[c]
	if budget == nil || !l.main.regular || budget.AllowN(time.Now(), len(line)) {
		return l.main.write(line)
	}
	if l.overflow == nil {
		overflow, err := openRotating(l.main.path + ".overflow")
		if err != nil {
			return err
		}
		l.overflow = overflow
		l.logger.Warn("audit log has many reads or failed requests; more of them go to another file",
			"file", overflow.path)
	}
	return l.overflow.write(line)
}

// Close closes the files.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.overflow != nil {
		_ = l.overflow.file.Close() // writes are not buffered, so nothing is lost
	}
	return l.main.file.Close()
}
