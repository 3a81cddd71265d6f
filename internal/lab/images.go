//go:build linux

package lab

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/jsonmessage"
)

// loadTimeout bounds loading one tar file into one engine.
const loadTimeout = 10 * time.Minute

// Load loads the images of a tar file (docker save) into the named machines concurrently, or into
// all if none are named.
func (l *Lab) Load(ctx context.Context, tar string, names ...string) error {
	s, err := l.load()
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = s.names()
	}
	return s.each(names, func(m *machineState) error {
		if err := loadImage(ctx, l.socket(m.Name), tar); err != nil {
			return fmt.Errorf("load %s: %w", tar, err)
		}
		return nil
	})
}

func loadImage(ctx context.Context, socket, tar string) error {
	f, err := os.Open(tar)
	if err != nil {
		return err
	}
	defer f.Close()
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	engine, err := client.New(client.WithHost("unix://" + socket))
	if err != nil {
		return err
	}
	defer engine.Close()
	messages, err := engine.ImageLoad(ctx, f, client.ImageLoadWithQuiet(true))
	if err != nil {
		return err
	}
	defer messages.Close()
	return jsonmessage.DisplayStream(messages, io.Discard) // a failure is one of the messages
}
