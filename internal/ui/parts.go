package ui

import (
	"context"
	"net/http"
	"time"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/actions"
	"github.com/skep/skep/internal/ui/checkup"
	"github.com/skep/skep/internal/ui/content"
	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/deployments"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/ondemand"
	"github.com/skep/skep/internal/ui/pages"
	"github.com/skep/skep/internal/ui/streams"
	"github.com/skep/skep/internal/ui/usage"
)

const (
	// For each status, the manager asks every node.
	statusInterval = 5 * time.Second
	statusTimeout  = 5 * time.Second
	// For the sizes, the nodes read the directories of all volumes.
	sizesInterval = 5 * time.Minute
	sizesTimeout  = 30 * time.Second
)

// assemble returns the handler of all pages, and the functions that keep their data current until their context
// is done. Links begin with root.
func assemble(config Config, root string) (http.Handler, []func(context.Context) error) {
	feed := model.New(config.API, config.Logger)
	sampler, doctor := usage.New(feed, config.API), checkup.New(feed, config.API)
	layout := pages.Layout(feed, root)
	mux := http.NewServeMux()
	mux.Handle("/actions/", actions.New(feed, config.API, config.ReadOnly, root, layout))
	follow := streams.New(feed, config.API.Streams, root, layout)
	mux.Handle("/logs/", follow)
	mux.Handle("/terminal/", follow)
	contents := content.New(feed, config.API.Client, config.ReadOnly, root, layout)
	mux.Handle("/secrets/{ref}", contents)
	mux.Handle("/configs/{ref}", contents)
	deployer := deployments.New(config.API)
	status := ondemand.New(config.API.Status, statusInterval, statusTimeout)
	measure := func(ctx context.Context) ([]volumestatus.Volume, error) { return config.API.Volumes(ctx, true) }
	sizes := ondemand.New(measure, sizesInterval, sizesTimeout)
	mux.Handle("/", pages.New(feed, pages.Options{
		Root: root, ReadOnly: config.ReadOnly, Usage: sampler, Doctor: doctor, Deployments: deployer,
		Definitions: definition.NewSource(config.API), Status: status, Sizes: sizes, Snapshots: config.API,
	}))
	return mux, []func(context.Context) error{feed.Run, sampler.Run, doctor.Run, deployer.Run, status.Run, sizes.Run}
}
