package streams

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// maxMerged is the most services of which the logs are merged. Each needs a connection to the API.
const maxMerged = 100

// stackLog returns the logs of the services that a stack has now.
func (h *handler) stackLog(ctx context.Context, name string) (*source, error) {
	inStack := client.Filters{}.Add("label", swarmv1.LabelStack+"="+name)
	services, err := h.api.ServiceList(ctx, client.ServiceListOptions{Filters: inStack})
	switch {
	case err != nil:
		return nil, err
	case len(services.Items) == 0:
		return nil, errdefs.ErrNotFound.WithMessage("no service belongs to the stack " + name)
	case len(services.Items) > maxMerged:
		return nil, fmt.Errorf("the stack has more than %d services: open the logs of one of them", maxMerged)
	}
	merged := &source{Title: name, Home: "/stacks/" + url.PathEscape(name), Tasks: true}
	for _, s := range services.Items {
		part, err := h.serviceLog(ctx, s.ID)
		if err != nil {
			return nil, err
		}
		merged.parts = append(merged.parts, part)
	}
	return merged, nil
}

// readParts reads several logs at once. If one fails, the others go on, and a line says so.
func (s *source) readParts(ctx context.Context, o options, lines chan<- line) error {
	failures := make([]error, len(s.parts))
	var readers sync.WaitGroup
	for i, log := range s.parts {
		readers.Go(func() {
			err := log.read(ctx, o, lines)
			if err == nil {
				return
			}
			failures[i] = fmt.Errorf("%s: %w", log.Title, err)
			if !o.follow {
				return
			}
			select {
			case lines <- line{Task: log.Title, Error: true, Parts: parseANSI("This log cannot be read: " + err.Error())}:
			case <-ctx.Done():
			}
		})
	}
	readers.Wait()
	return errors.Join(failures...)
}
