package stack

import (
	"cmp"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/mount"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tmpfs"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func (w *workload) addMount(m mount.Mount) {
	if w.target.Skep && !path.IsAbs(m.Target) && !strings.HasPrefix(m.Target, "{{") {
		w.refuse("the target "+m.Target+" is no absolute path", "volumes")
	}
	c := w.spec.TaskTemplate.ContainerSpec
	c.Mounts = append(c.Mounts, m)
}

func (w *workload) addMounts() {
	for _, v := range w.Volumes {
		m := mount.Mount{
			Type: mount.Type(v.Type), Source: v.Source, Target: v.Target, ReadOnly: v.ReadOnly,
			Consistency: mount.Consistency(v.Consistency),
		}
		switch m.Type {
		case mount.TypeVolume:
			w.addVolume(m, cmp.Or(v.Volume, &types.ServiceVolumeVolume{}))
		case mount.TypeBind:
			i := slices.IndexFunc(w.paths, func(p *pathMount) bool { return p.service == w && p.Target == v.Target })
			switch {
			case i >= 0 && w.paths[i].isCopy:
				w.addCopies(w.paths[i])
			case i >= 0 && w.hasPlaces():
				w.addPath(w.paths[i], m)
			default:
				w.addBind(m, v.Bind, "")
			}
		case mount.TypeTmpfs:
			if v.Tmpfs != nil {
				m.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: int64(v.Tmpfs.Size), Mode: os.FileMode(v.Tmpfs.Mode)}
			}
			w.addMount(m)
		default:
			w.refuse("tasks have no mounts of the type "+v.Type, "volumes", "type")
		}
	}
	for _, entry := range w.Tmpfs {
		w.addTmpfs(entry)
	}
	if w.UseAPISocket {
		w.addMount(mount.Mount{Type: mount.TypeBind, Source: "/var/run/docker.sock", Target: "/var/run/docker.sock"})
	}
}

func (w *workload) addVolume(m mount.Mount, given *types.ServiceVolumeVolume) {
	m.VolumeOptions = &mount.VolumeOptions{NoCopy: given.NoCopy, Subpath: given.Subpath, Labels: given.Labels}
	if given.Subpath != "" {
		w.needsAPI(45, "volumes", "volume", "subpath")
	}
	if m.Source == "" && (w.spec.Labels[skeplabel.Compose] != "true" || IsJob(w.spec)) {
		w.warn("service %s: each new task starts with an empty %s; to keep its data, name the volume", w.Name, m.Target)
	}
	if m.Source != "" {
		config := w.project.Volumes[m.Source]
		m.Source = config.Name
		if !config.External {
			m.VolumeOptions.Labels = w.labels(config.Labels)
			maps.Copy(m.VolumeOptions.Labels, given.Labels)
		}
		if config.Driver != "" || len(config.DriverOpts) > 0 {
			m.VolumeOptions.DriverConfig = &mount.Driver{Name: config.Driver, Options: config.DriverOpts}
		}
		local := cmp.Or(config.Driver, "local") == "local" && len(config.DriverOpts) == 0
		w.useVolume(Volume{Name: m.Source, External: bool(config.External), Local: local})
	}
	w.addMount(m)
}

// useVolume adds a volume to the stack, and the workload to its services.
func (w *workload) useVolume(v Volume) {
	v.Services = slices.Compact(append(w.volumes[v.Name].Services, w.spec.Name))
	w.volumes[v.Name] = v
}

// addBind mounts a path of a node. given may be nil. node is that of the project, or empty for any other path.
func (w *workload) addBind(m mount.Mount, given *types.ServiceVolumeBind, node string) {
	bind := volumestatus.Bind{Source: path.Clean(m.Source), Node: node, MayCreate: mayCreate(given)}
	given = cmp.Or(given, &types.ServiceVolumeBind{})
	if !path.IsAbs(m.Source) {
		w.refuse(m.Source+" is no path of a node, and cannot be copied; use a named volume", "volumes")
	}
	if given.SELinux != "" && w.target.SELinux {
		w.refuse("a swarm does not relabel files; remove this, and use chcon on the nodes", "volumes", "bind", "selinux")
	}
	options := mount.BindOptions{
		Propagation: mount.Propagation(given.Propagation), NonRecursive: given.Recursive == "disabled",
		ReadOnlyNonRecursive: given.Recursive == "writable", ReadOnlyForceRecursive: given.Recursive == "readonly",
	}
	if options.ReadOnlyNonRecursive || options.ReadOnlyForceRecursive {
		w.needsAPI(44, "volumes", "bind", "recursive")
	}
	// With any options, the swarm asks for private propagation, which an engine refuses for its own directory and for /.
	if options != (mount.BindOptions{}) {
		m.BindOptions = &options
	}
	switch {
	case skeplabel.IsDockerSocket(m.Source):
	case w.target.Skep && !strings.Contains(m.Source, "{{"):
		w.binds = append(w.binds, bind)
	default:
		w.note("service %s mounts %s of the node on which a task runs. It must exist there.", w.Name, m.Source)
	}
	w.addMount(m)
}

// mayCreate reports whether Compose would create the missing source of a bind mount. given may be nil.
func mayCreate(given *types.ServiceVolumeBind) bool {
	return given == nil || bool(given.CreateHostPath)
}

// addTmpfs adds an entry of the key tmpfs: a path, and perhaps a colon and options.
func (w *workload) addTmpfs(entry string) {
	target, options, _ := strings.Cut(entry, ":")
	m := mount.Mount{Type: mount.TypeTmpfs, Target: target, TmpfsOptions: &mount.TmpfsOptions{}}
	for option := range strings.SplitSeq(options, ",") {
		var err error
		switch name, value, _ := strings.Cut(option, "="); name {
		case "", "rw", "noexec", "nosuid", "nodev": // the defaults
		case "ro":
			m.ReadOnly = true
		case "exec":
			w.needsAPI(46, "tmpfs")
			m.TmpfsOptions.Options = append(m.TmpfsOptions.Options, []string{"exec"})
		case "uid", "gid":
			owner := tmpfs.Option{name, value}
			err = owner.Check()
			m.TmpfsOptions.Options = append(m.TmpfsOptions.Options, owner)
		case "size":
			m.TmpfsOptions.SizeBytes, err = units.RAMInBytes(value)
		case "mode":
			var mode uint64
			mode, err = strconv.ParseUint(value, 8, 12)
			m.TmpfsOptions.Mode = os.FileMode(mode)
		default:
			w.refuse("tasks cannot have the option "+name+"; use size, mode, uid, gid, ro and exec", "tmpfs")
		}
		if err != nil {
			w.refuse(option+" is invalid", "tmpfs")
		}
	}
	setsOwner := func(option []string) bool { return tmpfs.Option(option).SetsOwner() }
	if slices.ContainsFunc(m.TmpfsOptions.Options, setsOwner) && !w.target.Skep {
		w.refuse("uid and gid need a swarm of skep; without them, mode=1777 lets each user write", "tmpfs")
	}
	w.addMount(m)
}
