package create

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// withGPUs returns a copy of a create's body in which --gpus names the reserved GPUs, as for a task: for a count,
// the engine would take its first ones. It returns body itself if there is nothing to name.
func withGPUs(body *rawjson.Object, r *Request) *rawjson.Object {
	choice := r.reservation.GPUs
	first := slices.IndexFunc(r.host.DeviceRequests, engine.DeviceRequest.ForGPUs)
	if len(choice.GPUs) == 0 || choice.Guessed || first < 0 {
		return body
	}
	host, err := body.Object("HostConfig")
	rawjson.Must(err) // Parse has decoded it and its fields before
	var asked []*rawjson.Object
	var devices, requests []any
	for _, raw := range rawList(host, "Devices") {
		devices = append(devices, raw)
	}
	for i, raw := range rawList(host, "DeviceRequests") {
		if o, err := rawjson.ParseObject(raw); err == nil && r.host.DeviceRequests[i].ForGPUs() {
			asked = append(asked, o)
		} else {
			requests = append(requests, raw)
		}
	}
	var ids []string
	for _, g := range choice.GPUs {
		switch {
		case !slices.Contains(choice.Counted, g) && !slices.ContainsFunc(r.GPUs.IDs, g.HasID): // of --device
		case strings.HasPrefix(g.Name, "/dev/"):
			devices = append(devices,
				container.DeviceMapping{PathOnHost: g.Name, PathInContainer: g.Name, CgroupPermissions: "rwm"})
		case strings.Contains(g.Name, "="):
			requests = append(requests, engine.DeviceRequest{Driver: engine.DriverCDI, DeviceIDs: []string{g.Name}})
		default:
			ids = append(ids, g.Name)
		}
	}
	if ids != nil && asked != nil { // keeps the driver, capabilities and options
		rawjson.Must(asked[0].Set("Count", 0))
		rawjson.Must(asked[0].Set("DeviceIDs", ids))
		requests = append(requests, json.RawMessage(asked[0].Bytes()))
	}
	body = body.Clone()
	rawjson.Must(host.Set("Devices", devices))
	rawjson.Must(host.Set("DeviceRequests", requests))
	rawjson.Must(body.Set("HostConfig", host))
	return body
}

func rawList(o *rawjson.Object, key string) (list []json.RawMessage) {
	_, err := o.Decode(key, &list)
	rawjson.Must(err)
	return list
}

// addGPUWarning adds a warning to an engine's response to a create if the container does not have exactly the
// requested GPUs for itself.
func (cr *Creator) addGPUWarning(answer []byte, r *Request) []byte {
	res := r.reservation
	switch err := cr.cluster.CheckGPUs(res, &r.Request); {
	case err != nil:
		return withWarning(answer, err.Error())
	case res.GPUs.Unknown:
		return withWarning(answer, fmt.Sprintf("node %s reports no GPUs, so none are reserved for this container",
			res.Engine.Name()))
	case res.GPUs.Guessed:
		return withWarning(answer, fmt.Sprintf("node %s reports its GPUs by other names, so all of them are reserved "+
			"for this container: use the names that docker node inspect shows", res.Engine.Name()))
	}
	return answer
}
