package skeplabel

import (
	"fmt"
	"path"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// WantsReadSocket reports whether a task is to get no other socket than the one that only reads. It does not look
// at the mounts, since a template may turn any of them into docker.sock.
func WantsReadSocket(task *swarmv1.TaskSpec) bool {
	return task.GetContainer().GetLabels()[Socket] == SocketRead
}

// FullSockets returns the usual paths of sockets that make their clients root.
func FullSockets() []string {
	var all []string
	for _, name := range []string{
		"docker.sock", "docker-engine.sock", "skep.sock", "skep/docker.sock", "skep/cluster.sock",
		"containerd/containerd.sock",
	} {
		all = append(all, "/run/"+name, "/var/run/"+name)
	}
	return all
}

// CheckReadMount returns an error if source, a path of the node, is one of the sockets, or a directory above one.
func CheckReadMount(source string, sockets []string) error {
	dir := strings.TrimSuffix(path.Clean(source), "/") + "/"
	i := slices.IndexFunc(sockets, func(socket string) bool { return strings.HasPrefix(socket+"/", dir) })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("label %s=%s: the mount of %s would give the task %s, which can do more than read; "+
		"mount /var/run/docker.sock, and no directory above a socket", Socket, SocketRead, source, sockets[i])
}

// HostPaths returns the paths of its node that a task mounts, except for the socket that skep replaces.
func HostPaths(task *swarmv1.TaskSpec) []string {
	var all []string
	for _, m := range task.GetContainer().GetMounts() {
		device := m.GetVolumeOptions().GetDriverConfig().GetOptions()["device"]
		switch {
		case m.GetType() == swarmv1.Mount_BIND && !IsDockerSocket(m.GetSource()):
			all = append(all, m.GetSource())
		case m.GetType() == swarmv1.Mount_VOLUME && path.IsAbs(device):
			all = append(all, device) // with o=bind, the driver local makes a bind mount
		}
	}
	return all
}

// checkReadSocket returns an error if a service asks for the socket that only reads, and would get another one.
func checkReadSocket(spec *swarmv1.ServiceSpec) error {
	task := spec.GetTask()
	if !WantsReadSocket(task) {
		if spec.GetAnnotations().GetLabels()[Socket] == SocketRead && mountsDockerSocket(task) {
			return fmt.Errorf("label %s=%s belongs on the containers, which would get the full socket: use "+
				"--container-label, or labels instead of deploy.labels", Socket, SocketRead)
		}
		return nil
	}
	for _, source := range HostPaths(task) {
		if err := CheckReadMount(source, FullSockets()); err != nil {
			return err
		}
	}
	return nil
}
