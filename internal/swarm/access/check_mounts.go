package access

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tmpfs"
)

const mountsPath = containerPath + "Mounts"

// checkMounts allows any target, also with a template: it is a path in the container only.
func (u *User) checkMounts(all []*swarmv1.Mount, foreign []string) error {
	for _, m := range all {
		if m.GetType() != swarmv1.Mount_VOLUME && m.GetType() != swarmv1.Mount_TMPFS {
			return u.deny("use the type %s in %s (--mount): use a volume or tmpfs, or ask an admin",
				strings.ToLower(m.GetType().String()), mountsPath)
		}
		err := cmp.Or(
			u.checkVolumeName(m.GetSource(), foreign),
			u.checkVolumeOptions(m.GetVolumeOptions()),
			u.checkTmpfsOptions(m.GetTmpfsOptions().GetOptions()),
		)
		if err != nil {
			return err
		}
	}
	return nil
}

var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

func (u *User) checkVolumeName(source string, foreign []string) error {
	if source == "" {
		return nil // an anonymous volume, or tmpfs
	}
	prefix, _, _ := strings.Cut(source, "{{")
	inStack := slices.ContainsFunc(u.Stacks, func(stack string) bool { return strings.HasPrefix(prefix, stack+"_") })
	if !inStack || !volumeName.MatchString(prefix) {
		return u.deny("mount the volume %q in %s (--mount): use a name that begins with %s_, without a template there",
			source, mountsPath, strings.Join(u.Stacks, "_ or "))
	}
	if slices.ContainsFunc(foreign, func(other string) bool { return mayBeEqual(source, other) }) {
		return u.deny("mount the volume %q in %s (--mount): the name may be that of a volume with options, "+
			"with another driver or of another stack; use another name", source, mountsPath)
	}
	return nil
}

// mayBeEqual reports whether two names could be the same once their templates are expanded.
func mayBeEqual(a, b string) bool {
	aFirst, aLast, aVaries := literalEnds(a)
	bFirst, bLast, bVaries := literalEnds(b)
	aFits := aVaries && strings.HasPrefix(bFirst, aFirst)
	bFits := bVaries && strings.HasPrefix(aFirst, bFirst)
	if !aFits && !bFits {
		return a == b
	}
	return aVaries && strings.HasSuffix(bLast, aLast) || bVaries && strings.HasSuffix(aLast, bLast)
}

// literalEnds returns the texts with which each expansion of a name begins and ends, and whether it has a template.
func literalEnds(name string) (first, last string, varies bool) {
	first, rest, varies := strings.Cut(name, "{{")
	if !varies {
		return name, name, false
	}
	if end := strings.LastIndex(rest, "}}"); end >= 0 {
		last = rest[end+len("}}"):]
	}
	return strings.TrimSpace(first), strings.TrimSpace(last), true // "{{-" and "-}}" remove spaces
}

func (u *User) checkVolumeOptions(o *swarmv1.Mount_VolumeOptions) error {
	if name := o.GetDriverConfig().GetName(); name != "" && name != "local" {
		return u.deny("set %s.VolumeOptions.DriverConfig.Name (volume-driver of --mount) to %q: use local",
			mountsPath, name)
	}
	if path := o.GetSubpath(); path != "" && !filepath.IsLocal(path) {
		return u.deny("set %s.VolumeOptions.Subpath to %q: use a relative path within the volume", mountsPath, path)
	}
	return u.checkLabels(skeplabel.OnVolume, mountsPath+".VolumeOptions.Labels", o.GetLabels())
}

// checkTmpfsOptions takes the stored form of the options: a list of lists in JSON.
func (u *User) checkTmpfsOptions(text string) error {
	options, err := tmpfs.Parse(text)
	isDenied := func(option tmpfs.Option) bool { return option.Check() != nil }
	if err != nil || slices.ContainsFunc(options, isDenied) {
		return u.deny("set %s.TmpfsOptions.Options to %q: use only exec, noexec, nosuid, nodev, and uid and gid with numbers",
			mountsPath, text)
	}
	return nil
}
