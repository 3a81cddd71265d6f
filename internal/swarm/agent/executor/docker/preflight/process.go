package preflight

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	// defaultPath is the PATH that engines give to containers without one.
	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// headSize is how much of a program is read, and maxScriptLine how much of a script Linux reads.
	headSize      = 4096
	maxScriptLine = 256
	// maxInterpreters is how many scripts Linux accepts as interpreters of each other.
	maxInterpreters = 4
	// maxNamesFile is the size up to which /etc/passwd and /etc/group are searched.
	maxNamesFile = 1 << 20
)

// checkUser checks that the image has the user and groups that are given by name. The errors are the engine's.
func (c Check) checkUser(ctx context.Context, image *rootFS) error {
	user, group, _ := strings.Cut(c.Container.Config.User, ":")
	group, _, _ = strings.Cut(group, ":")
	errs := []error{checkName(ctx, image, "user", user, "passwd")}
	for _, name := range append([]string{group}, c.Container.HostConfig.GroupAdd...) {
		errs = append(errs, checkName(ctx, image, "group", name, "group"))
	}
	return errors.Join(errs...)
}

func checkName(ctx context.Context, image *rootFS, what, name, database string) error {
	if _, err := strconv.ParseInt(name, 10, 64); err == nil || name == "" {
		return nil
	}
	found, err := image.resolve(ctx, "/etc/"+database)
	if err != nil {
		return ignoreCovered(err)
	}
	var content []byte
	if found.exists {
		content, err = image.read(ctx, found.path, maxNamesFile)
		if err != nil || len(content) == maxNamesFile {
			return err
		}
	}
	for line := range strings.Lines(string(content)) {
		if first, _, _ := strings.Cut(strings.TrimSpace(line), ":"); first == name {
			return nil
		}
	}
	return refuse("unable to find %s %s: no matching entries in %s file", what, name, database)
}

// checkCommand checks that the image has the container's program, and that this machine can execute it.
func (c Check) checkCommand(ctx context.Context, image *rootFS) error {
	host, name := c.Container.HostConfig, c.Container.Path
	// Other runtimes and the hooks of devices add programs, or run other formats.
	plainRuntime := slices.Contains([]string{"runc", "io.containerd.runc.v2"}, host.Runtime)
	if !plainRuntime || len(host.DeviceRequests) > 0 || path.Base(name) == "docker-init" {
		return nil
	}
	candidates, where := []string{name}, "the image"
	if !strings.Contains(name, "/") {
		candidates, where = nil, "$PATH"
		for dir := range strings.SplitSeq(searchPath(c.Container.Config.Env), ":") {
			candidates = append(candidates, path.Join(dir, name))
		}
	}
	hint := ""
	for _, candidate := range candidates {
		found, err := image.resolve(ctx, c.absolute(candidate))
		switch {
		case err != nil:
			return ignoreCovered(err)
		case found.mode.IsRegular() && found.mode&0o111 != 0:
			return ignoreCovered(c.checkFormat(ctx, image, found.path))
		case found.exists:
			hint = ": " + found.path + " is not executable"
		}
	}
	return refuse("exec: %q: executable file not found in %s%s", name, where, hint)
}

func searchPath(env []string) string {
	for _, variable := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(variable, "PATH="); ok && value != "" {
			return value
		}
	}
	return defaultPath
}

// absolute does not clean the path: after a link, .. leads elsewhere.
func (c Check) absolute(name string) string {
	if path.IsAbs(name) {
		return name
	}
	return "/" + c.Container.Config.WorkingDir + "/" + name
}

// checkFormat follows the interpreters of a program, and checks the processor that the last one is for. The
// platform in an image's configuration is no proof: images for one are often built with the label of another.
func (c Check) checkFormat(ctx context.Context, image *rootFS, program string) error {
	for range maxInterpreters + 1 {
		head, err := image.read(ctx, program, headSize)
		if err != nil {
			return err
		}
		name := cmp.Or(interpreterOf(head), loaderOf(head))
		if name == "" {
			return c.checkProcessor(ctx, program, head)
		}
		found, err := image.resolve(ctx, c.absolute(name))
		switch {
		case err != nil:
			return err
		case !found.exists:
			return refuse("exec: %q: executable file not found in the image: the interpreter of %s", name, program)
		case !found.mode.IsRegular():
			return nil
		}
		program = found.path
	}
	return nil
}

// interpreterOf returns the program in the first line of a script, or "". As in Linux, a carriage return is a
// part of the name.
func interpreterOf(head []byte) string {
	line, isScript := bytes.CutPrefix(head[:min(len(head), maxScriptLine)], []byte("#!"))
	line = bytes.TrimLeft(line, " \t")
	end := bytes.IndexAny(line, " \t\n\x00")
	if !isScript || end < 0 {
		return ""
	}
	return string(line[:end])
}
