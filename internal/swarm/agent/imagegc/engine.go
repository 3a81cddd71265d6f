package imagegc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/skep/skep/internal/docker/engine"
)

// requestTimeout limits each request to the engine, except for its events.
const requestTimeout = 30 * time.Second

// engineAPI is the part of the engine's API that a Collector uses.
type engineAPI interface {
	info(ctx context.Context) (engineInfo, error)
	// images returns all images, with only ID and ParentID.
	images(ctx context.Context) ([]image, error)
	inspect(ctx context.Context, ref string) (image, error)
	// containers returns all containers, also stopped ones.
	containers(ctx context.Context) ([]container, error)
	// distribution returns nil if a registry has the manifest with this name.
	distribution(ctx context.Context, name, auth string) error
	// remove removes a name or an image, without force, and without the image's parents.
	remove(ctx context.Context, ref string) error
	// events calls apply for each image event in a period. It does not end if until is zero.
	events(ctx context.Context, since, until time.Time, apply func(events.Message) error) error
}

type engineInfo struct {
	DockerRootDir string
	DriverStatus  [][2]string
	Containerd    struct{ Address string }
}

type container struct {
	ImageID, State string
	Labels         map[string]string
}

const labelTaskID = "com.docker.swarm.task.id"

func (c container) isStoppedTask() bool { return c.State == "exited" && c.Labels[labelTaskID] != "" }

type image struct {
	ID, ParentID          string
	RepoTags, RepoDigests []string
	Metadata              struct{ LastTagTime time.Time }
}

// names returns the image's tags, then its digests. containerd's store also lists digests as tags.
func (i image) names() []string {
	return append(slices.DeleteFunc(slices.Clone(i.RepoTags), hasDigest), i.RepoDigests...)
}

func (i image) references() []string { return append(i.names(), i.ID) }

// engineClient implements engineAPI. Its requests have no version, so they survive an upgrade of the engine.
type engineClient struct {
	engine *engine.Engine // only sends requests: it is never run
}

func newEngineClient(address string, dial engine.DialFunc) (engineClient, error) {
	var unused struct{ engine.Observer } // only a running engine calls its observer
	e, err := engine.New(engine.Config{Address: address, Dial: dial, Observer: unused})
	return engineClient{e}, err
}

func (e engineClient) call(ctx context.Context, r engine.Request, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r.Unversioned = true
	return e.engine.Call(ctx, r, nil, answer)
}

func (e engineClient) get(ctx context.Context, path string, query url.Values, answer any) error {
	return e.call(ctx, engine.Request{Method: http.MethodGet, Path: path, Query: query}, answer)
}

func (e engineClient) info(ctx context.Context) (info engineInfo, err error) {
	err = e.get(ctx, "/info", nil, &info)
	return info, err
}

func (e engineClient) images(ctx context.Context) (all []image, err error) {
	err = e.get(ctx, "/images/json", url.Values{"all": {"1"}}, &all)
	return all, err
}

func (e engineClient) inspect(ctx context.Context, ref string) (img image, err error) {
	err = e.get(ctx, "/images/"+ref+"/json", nil, &img)
	return img, err
}

func (e engineClient) containers(ctx context.Context) (all []container, err error) {
	err = e.get(ctx, "/containers/json", url.Values{"all": {"1"}}, &all)
	return all, err
}

func (e engineClient) distribution(ctx context.Context, name, auth string) error {
	r := engine.Request{Method: http.MethodGet, Path: "/distribution/" + name + "/json"}
	if auth != "" {
		r.Header = http.Header{"X-Registry-Auth": {auth}}
	}
	return e.call(ctx, r, nil)
}

func (e engineClient) remove(ctx context.Context, ref string) error {
	query := url.Values{"noprune": {"1"}}
	return e.call(ctx, engine.Request{Method: http.MethodDelete, Path: "/images/" + ref, Query: query}, nil)
}

func (e engineClient) events(ctx context.Context, since, until time.Time, apply func(events.Message) error) error {
	query := url.Values{"filters": {`{"type":{"image":true}}`}, "since": {timestamp(since)}}
	if !until.IsZero() {
		if until.Before(since) {
			return nil // the clock was set back
		}
		query.Set("until", timestamp(until))
	}
	request := engine.Request{Method: http.MethodGet, Path: "/events", Query: query, Unversioned: true}
	resp, err := e.engine.Do(ctx, request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("get events: %s", resp.Status)
	}
	for stream := json.NewDecoder(resp.Body); ; {
		var event events.Message
		if err := stream.Decode(&event); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read events: %w", err)
		}
		if err := apply(event); err != nil {
			return err
		}
	}
}

func timestamp(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }
