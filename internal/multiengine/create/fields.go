package create

import (
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
)

// readVersionedFields restricts the container to engines that support all its fields. This
// matters for clients that negotiated the API version before an older engine joined.
func (cr *Creator) readVersionedFields(r *Request) error {
	if !cr.cluster.APIVersion().Less(r.Version) {
		return nil
	}
	request := apiversion.Request{Version: r.Version, Route: apiversion.CreateContainer, Body: r.body.Bytes()}
	version, field := request.Needs()
	if version.IsZero() {
		return nil
	}
	var knowing []*engine.Engine
	for _, e := range cr.cluster.Engines() {
		if id := e.Identity(); id != nil && !id.API.Less(version) {
			knowing = append(knowing, e)
		}
	}
	return r.Restrict(knowing, "API "+version.String()+", which "+field+" needs")
}
