package hub

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
)

// certificates holds the TLS certificate. It is reloaded on request and when its files change, so
// that a renewal needs no restart.
type certificates struct {
	cert, key string
	pair      atomic.Pointer[tls.Certificate]
	change    time.Time // modification time of the files when pair was loaded; used only by follow
}

// checkInterval is how often the files are checked for changes.
const checkInterval = 30 * time.Second

func loadCertificates(cert, key string) (*certificates, error) {
	c := &certificates{cert: cert, key: key}
	if err := c.load(); err != nil {
		return nil, fmt.Errorf("load --tlscert and --tlskey: %w", err)
	}
	return c, nil
}

// load reads the files.
func (c *certificates) load() error {
	change, err := lastModified(c.cert, c.key)
	if err != nil {
		return err
	}
	pair, err := tls.LoadX509KeyPair(c.cert, c.key)
	if err != nil {
		return err
	}
	c.pair.Store(&pair)
	c.change = change
	return nil
}

// reloadIfChanged reads the files if they were modified.
func (c *certificates) reloadIfChanged() error {
	change, err := lastModified(c.cert, c.key)
	if err != nil || change.Equal(c.change) {
		return err
	}
	return c.load()
}

// watch reloads the files on each signal and when they have changed, until ctx is done. If loading
// fails, for example because the files are incomplete, the old certificate stays in use.
func (c *certificates) watch(ctx context.Context, reload <-chan os.Signal, logger *slog.Logger) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			err = c.reloadIfChanged()
		case <-reload:
			if err = c.load(); err == nil {
				logger.Info("reloaded the TLS certificate")
			}
		}
		if err != nil {
			logger.Warn("cannot reload the TLS certificate; the previous one stays in use", "err", err)
		}
	}
}

func (c *certificates) get(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.pair.Load(), nil }

// lastModified returns the latest modification time of the files.
func lastModified(files ...string) (time.Time, error) {
	var last time.Time
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			return time.Time{}, err
		}
		if info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last, nil
}
