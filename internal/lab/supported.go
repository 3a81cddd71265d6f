//go:build linux

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Supported returns an error if real engines cannot run here. Tests use it to skip.
func Supported() error {
	if err := requireRoot(); err != nil {
		return err
	}
	dockerd, err := findDockerd("")
	if err != nil {
		return err
	}
	if err := checkVersion(dockerd); err != nil {
		return err
	}
	if err := cgroupSupport(); err != nil {
		return err
	}
	return kernelSupport()
}

// checkVersion returns an error if a dockerd is too old for skep.
func checkVersion(dockerd string) error {
	out, err := exec.Command(dockerd, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", dockerd, err)
	}
	return checkVersionLine(dockerd, string(out))
}

// checkVersionLine parses the output of dockerd --version: "Docker version 20.10.24+dfsg1, build
// 5d6db84". Engines that were built without a version print a word instead, and are accepted.
func checkVersionLine(dockerd, line string) error {
	found := dockerdVersion.FindStringSubmatch(line)
	if found == nil {
		return nil
	}
	version, err := apiversion.Parse(found[1])
	if err == nil && version.Less(apiversion.OldestEngine) {
		err = fmt.Errorf("%s is Docker Engine %s, which is too old: skep needs %s or later", dockerd, found[1], apiversion.OldestEngine)
	}
	return err
}

var dockerdVersion = regexp.MustCompile(`^Docker version (\d+\.\d+)\.`)

// cgroupSupport checks for the cgroup controller that dockerd requires; cgroup v2 always has it.
func cgroupSupport() error {
	mounts, err := readMounts()
	if err != nil {
		return err
	}
	for _, m := range mounts {
		if m.fstype == "cgroup2" || m.fstype == "cgroup" && slices.Contains(strings.Split(filepath.Base(m.point), ","), "devices") {
			return nil
		}
	}
	return errors.New("no cgroups are mounted here, and engines put containers into them; in a container, run it with --privileged")
}

func requireRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("a lab needs root, for namespaces and engines; run it with sudo")
	}
	return nil
}

// kernelSupport tests the required kernel features in a temporary network namespace.
func kernelSupport() error {
	if err := requireRoot(); err != nil {
		return err
	}
	return onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS); err != nil {
			return fmt.Errorf("network and mount namespaces cannot be made here (%w); in a container, run it with --privileged", err)
		}
		attrs := netlink.NewLinkAttrs()
		attrs.Name = bridgeName
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
			return noKernelSupport(err)
		}
		attrs.Name = "n1"
		if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: nicName}); err != nil {
			return noKernelSupport(err)
		}
		return natSupport()
	})
}

// natSupport lists the table in which dockerd creates its first rule, in the network namespace of
// this thread.
func natSupport() error {
	for _, path := range []string{"iptables", "/usr/sbin/iptables", "/sbin/iptables", "/usr/local/sbin/iptables"} {
		path, err := exec.LookPath(path)
		if err != nil {
			continue
		}
		// Without a limit, it could wait forever for the lock of another process.
		out, err := exec.Command(path, "--wait", "10", "--table", "nat", "--list-rules").CombinedOutput()
		if err != nil {
			return fmt.Errorf("the kernel lacks the firewall that engines need: %s: %w: %s", path, err, bytes.TrimSpace(out))
		}
		return nil
	}
	return errors.New("engines need iptables, which is not installed; on Debian and Ubuntu: apt-get install iptables")
}
