package swarmapi

import (
	"net/http"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

func listConfigs(c call, w http.ResponseWriter, r *http.Request) error {
	f, err := filtersOf(r, "id", "label", "name", "names")
	if err != nil {
		return err
	}
	all, err := c.control.ListConfigs(c.ctx, &swarmv1.ListConfigsRequest{Filters: &swarmv1.ListConfigsRequest_Filters{
		Names: f.Get("names"), NamePrefixes: f.Get("name"), IdPrefixes: f.Get("id"), Labels: labelFilter(f, "label"),
	}})
	if err != nil {
		return err
	}
	return list(w, all.GetConfigs(), convert.Config)
}

func createConfig(c call, w http.ResponseWriter, r *http.Request) error {
	var want api.ConfigSpec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	made, err := c.control.CreateConfig(c.ctx, &swarmv1.CreateConfigRequest{Spec: convert.StoredConfigSpec(want)})
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusCreated, api.ConfigCreateResponse{ID: made.GetConfig().GetId()})
}

func findConfig(c call) (*swarmv1.Config, error) {
	return lookup[*swarmv1.Config]{
		kind: "config",
		name: func(o *swarmv1.Config) string { return o.GetSpec().GetAnnotations().GetName() },
		get: func(id string) (*swarmv1.Config, error) {
			found, err := c.control.GetConfig(c.ctx, &swarmv1.GetConfigRequest{ConfigId: id})
			return found.GetConfig(), err
		},
		list: func(names, prefixes []string) ([]*swarmv1.Config, error) {
			f := &swarmv1.ListConfigsRequest_Filters{Names: names, IdPrefixes: prefixes}
			all, err := c.control.ListConfigs(c.ctx, &swarmv1.ListConfigsRequest{Filters: f})
			return all.GetConfigs(), err
		},
	}.find(c)
}

func updateConfig(c call, _ http.ResponseWriter, r *http.Request) error {
	var want api.ConfigSpec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	version, err := versionOf(r, "config")
	if err != nil {
		return err
	}
	config, err := findConfig(c)
	if err != nil {
		return err
	}
	_, err = c.control.UpdateConfig(c.ctx, &swarmv1.UpdateConfigRequest{ConfigId: config.GetId(), ConfigVersion: version, Spec: convert.StoredConfigSpec(want)})
	return err
}

func removeConfig(c call, w http.ResponseWriter, _ *http.Request) error {
	config, err := findConfig(c)
	if err != nil {
		return err
	}
	if _, err := c.control.RemoveConfig(c.ctx, &swarmv1.RemoveConfigRequest{ConfigId: config.GetId()}); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
