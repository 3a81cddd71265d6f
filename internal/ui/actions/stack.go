package actions

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
)

// networkRemovalTime is how long the networks of a stack may stay in use while its tasks stop.
const networkRemovalTime = 30 * time.Second

// stackObject is an object that is removed with its stack.
type stackObject struct{ Kind, ID, Name string }

func removeStack(ctx context.Context, t *target) (*plan, error) {
	inStack := client.Filters{}.Add("label", swarmv1.LabelStack+"="+t.id)
	services, err := t.api.ServiceList(ctx, client.ServiceListOptions{Filters: inStack})
	if err != nil {
		return nil, err
	}
	var objects []stackObject
	var volumes, ports []string
	for _, s := range services.Items {
		objects = append(objects, stackObject{"service", s.ID, s.Spec.Name})
		volumes, ports = append(volumes, volumesOf(&s.Spec)...), append(ports, portsOf(&s)...)
	}
	others, err := t.stackContents(ctx, inStack)
	if err != nil {
		return nil, err
	}
	if objects = append(objects, others...); len(objects) == 0 {
		return nil, errdefs.ErrNotFound.WithMessage("there is no such stack any more")
	}
	p := &plan{Title: "Remove stack " + t.id, Button: "Remove", removes: true}
	var ids []string
	names := map[string][]string{}
	for _, o := range objects {
		ids, names[o.Kind] = append(ids, o.ID), append(names[o.Kind], o.Name)
	}
	p.State = fingerprint(slices.Sorted(slices.Values(ids)))
	for _, kind := range []string{"service", "secret", "config", "network"} {
		if all := slices.Sorted(slices.Values(names[kind])); len(all) > 0 {
			p.Effects = append(p.Effects, words.Count(len(all), kind)+choose(len(all), " is", " are")+" removed: "+list(all)+".")
		}
	}
	if slices.Sort(ports); len(ports) > 0 {
		p.Effects = append(p.Effects, "Nothing answers at "+choose(len(ports), "port ", "ports ")+list(ports)+" any more.")
	}
	stay := "Volumes stay, with their data."
	if slices.Sort(volumes); len(volumes) > 0 {
		stay = "Volumes stay, with their data: " + list(slices.Compact(volumes)) + "."
	}
	p.Effects = append(p.Effects, "The containers and their logs are removed.", stay)
	p.Warn = standbyLoss(t.view, names["service"])
	if _, isSaved := t.view.Snapshots.Stacks[t.id]; isSaved {
		p.Warn = append(p.Warn, "It gets no more snapshots. Those that it has stay in the repository, which the page Snapshots leads to.")
	}
	p.Warn = append(p.Warn, "This cannot be undone.")
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) { return t.removeAll(ctx, objects) }
	return p, nil
}

// stackContents returns the secrets, configs and networks of a stack, in this order.
func (t *target) stackContents(ctx context.Context, inStack client.Filters) (objects []stackObject, err error) {
	secrets, secretsErr := t.api.SecretList(ctx, client.SecretListOptions{Filters: inStack})
	for _, s := range secrets.Items {
		objects = append(objects, stackObject{"secret", s.ID, s.Spec.Name})
	}
	configs, configsErr := t.api.ConfigList(ctx, client.ConfigListOptions{Filters: inStack})
	for _, c := range configs.Items {
		objects = append(objects, stackObject{"config", c.ID, c.Spec.Name})
	}
	networks, networksErr := t.api.NetworkList(ctx, client.NetworkListOptions{Filters: inStack})
	for _, n := range networks.Items {
		objects = append(objects, stackObject{"network", n.ID, n.Name})
	}
	return objects, errors.Join(secretsErr, configsErr, networksErr)
}

// removeAll removes objects in their order. Only a service that stays is an error: other stacks may use the rest.
func (t *target) removeAll(ctx context.Context, objects []stackObject) (warnings []string, err error) {
	end := time.Now().Add(networkRemovalTime)
	for _, o := range objects {
		err := t.removeOfStack(ctx, o)
		for err != nil && o.Kind == "network" && time.Now().Before(end) && backoff.Sleep(ctx, time.Second/2) == nil {
			err = t.removeOfStack(ctx, o)
		}
		if err != nil && o.Kind == "service" {
			return nil, fmt.Errorf("remove service %s: %w", o.Name, err)
		} else if err != nil {
			warnings = append(warnings, fmt.Sprintf("The %s %s stays: %v", o.Kind, o.Name, err))
		}
	}
	return warnings, nil
}

func (t *target) removeOfStack(ctx context.Context, o stackObject) (err error) {
	switch o.Kind {
	case "service":
		_, err = t.api.ServiceRemove(ctx, o.ID, client.ServiceRemoveOptions{})
	case "secret":
		_, err = t.api.SecretRemove(ctx, o.ID, client.SecretRemoveOptions{})
	case "config":
		_, err = t.api.ConfigRemove(ctx, o.ID, client.ConfigRemoveOptions{})
	default:
		_, err = t.api.NetworkRemove(ctx, o.ID, client.NetworkRemoveOptions{})
	}
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}
