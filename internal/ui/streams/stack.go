package streams

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// maxMerged is the most services of which the logs are merged. Each needs a connection to the API.
const maxMerged = 100

// stackLog returns the merged logs of the services of a stack.
func (h *handler) stackLog(ctx context.Context, name string) (*source, error) {
	inStack := client.Filters{}.Add("label", swarmv1.LabelStack+"="+name)
	services, err := h.api.ServiceList(ctx, client.ServiceListOptions{Filters: inStack})
	switch {
	case err != nil:
		return nil, err
	case len(services.Items) == 0:
		return nil, errdefs.ErrNotFound.WithMessage("no service belongs to the stack " + name)
	case len(services.Items) > maxMerged:
		return nil, tooManyServices()
	}
	merged := &source{
		Title: name, Home: "/stacks/" + url.PathEscape(name), Tasks: true, feed: h.feed, findPart: h.serviceLog,
	}
	for _, s := range services.Items {
		part, err := h.serviceLog(ctx, s.ID)
		if err != nil {
			return nil, err
		}
		merged.parts = append(merged.parts, part)
	}
	return merged, nil
}

// readParts reads several logs at once, until all have ended. If one fails, the others go on. While it follows them,
// it also reads those of the services that are added to the stack.
func (s *source) readParts(ctx context.Context, o options, lines chan<- line) error {
	started, running, ended := map[string]bool{}, 0, make(chan error)
	start := func(id, name string, read func() error) {
		started[id] = true
		running++
		go func() { ended <- reportPart(ctx, o, lines, name, read()) }()
	}
	for _, log := range s.parts {
		start(log.names.service, log.Title, func() error { return log.read(ctx, o, lines) })
	}
	var failures []error
	for running > 0 {
		var changed <-chan struct{}
		if o.follow {
			changed = s.feed.Changed()
			for _, service := range s.feed.View().Services {
				switch {
				case service.Stack != s.Title || started[service.ID]:
				case running >= maxMerged:
					started[service.ID] = true
					failures = append(failures, reportPart(ctx, o, lines, service.Name, tooManyServices()))
				default:
					start(service.ID, service.Name, func() error { return s.readAdded(ctx, service.ID, o, lines) })
				}
			}
		}
		select {
		case <-changed:
		case err := <-ended:
			running--
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}

// readAdded reads the log of a service that the stack did not have at first.
func (s *source) readAdded(ctx context.Context, id string, o options, lines chan<- line) error {
	log, err := s.findPart(ctx, id)
	if errdefs.IsNotFound(err) {
		return nil // the view still has a service that was removed
	}
	if err != nil {
		return err
	}
	return log.read(ctx, o, lines)
}

// reportPart returns the error of a service's log with the service's name, or nil. In a log that is followed, it also
// sends the error as a line, since the other logs may never end.
func reportPart(ctx context.Context, o options, lines chan<- line, name string, err error) error {
	if err == nil {
		return nil
	}
	if o.follow {
		select {
		case lines <- line{Task: name, Error: true, Parts: parseANSI("This log cannot be read: " + err.Error())}:
		case <-ctx.Done():
		}
	}
	return fmt.Errorf("%s: %w", name, err)
}

func tooManyServices() error {
	return fmt.Errorf("the stack has more than %d services: open the logs of one of them", maxMerged)
}
