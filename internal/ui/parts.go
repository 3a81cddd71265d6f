package ui

import (
	"net/http"

	"github.com/skep/skep/internal/ui/actions"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/pages"
	"github.com/skep/skep/internal/ui/streams"
)

// assemble returns the handler of all pages, and the model that they show. Links begin with root.
func assemble(config Config, root string) (http.Handler, *model.Model) {
	feed := model.New(config.API, config.Logger)
	layout := pages.Layout(feed, root)
	mux := http.NewServeMux()
	mux.Handle("/actions/", actions.New(feed, config.API, config.ReadOnly, root, layout))
	follow := streams.New(feed, config.API, root, layout)
	mux.Handle("/logs/", follow)
	mux.Handle("/terminal/", follow)
	mux.Handle("/", pages.New(feed, pages.Options{Root: root, ReadOnly: config.ReadOnly, Stats: config.API}))
	return mux, feed
}
