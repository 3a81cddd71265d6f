//go:build linux

package docker

import (
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/mount"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestServeSwarm_replacesTheEnginesSocket(t *testing.T) {
	const ours = "/run/skep/docker.sock"
	plain := map[string]string{skeplabel.Socket: "engine"}
	for _, c := range []struct {
		name   string
		source string
		serves string
		labels map[string]string
		want   string
	}{
		{"the engine's socket", "/var/run/docker.sock", ours, nil, ours},
		{"the socket's other path", "/run/docker.sock", ours, nil, ours},
		{"another socket", "/run/other.sock", ours, nil, "/run/other.sock"},
		{"with the label", "/var/run/docker.sock", ours, plain, "/var/run/docker.sock"},
		{"skep has no socket", "/var/run/docker.sock", "", nil, "/var/run/docker.sock"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mounts := []mount.Mount{{Type: mount.TypeBind, Source: c.source, Target: "/x"}}
			serveSwarm(mounts, c.serves, c.labels)
			if want := []mount.Mount{{Type: mount.TypeBind, Source: c.want, Target: "/x"}}; !reflect.DeepEqual(mounts, want) {
				t.Errorf("mounts: %+v, want %+v", mounts, want)
			}
		})
	}
}

func TestStaleMounts_areThoseOfARemovedSocket(t *testing.T) {
	const mountinfo = `588 472 0:52 / / rw,relatime master:163 - overlay overlay rw
590 588 0:25 /skep/docker.sock//deleted /run/docker.sock ro,nosuid - tmpfs tmpfs rw
591 588 0:25 /skep/docker.sock//deleted /srv/with\040space rw,nosuid - tmpfs tmpfs rw
592 588 0:25 /skep/docker.sock /run/new.sock rw,nosuid - tmpfs tmpfs rw
593 588 0:25 /other/docker.sock//deleted /run/other.sock rw,nosuid - tmpfs tmpfs rw
`
	want := []staleMount{{point: "/run/docker.sock", readOnly: true}, {point: "/srv/with space"}}
	if got := staleMounts(mountinfo, "/run/skep/docker.sock"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
