// Package policy reads the restrictions of a systemd unit that the program confine can apply.
package policy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
)

// Policy is what a unit allows, in the numbers of this machine's architecture.
type Policy struct {
	Calls           []uint32 // SystemCallFilter=
	AddressFamilies []uint32 // RestrictAddressFamilies=
	Capabilities    []uint32 // CapabilityBoundingSet=
	// CallNames has the names of all system calls, for messages.
	CallNames map[uint32]string
}

// Read returns the policy of a unit file. It supports only lists of what is allowed. It needs systemd-analyze, which
// knows the groups of system calls.
func Read(unitFile string) (*Policy, error) {
	unit, err := os.ReadFile(unitFile)
	if err != nil {
		return nil, err
	}
	numbers, err := readConstants()
	if err != nil {
		return nil, err
	}
	groups, err := readGroups()
	if err != nil {
		return nil, err
	}
	p := &Policy{CallNames: map[uint32]string{}}
	for constant, number := range numbers {
		if name, isCall := strings.CutPrefix(constant, "SYS_"); isCall {
			p.CallNames[number] = strings.ToLower(name)
		}
	}
	// systemd adds @default to each list.
	for _, name := range append(setting(unit, "SystemCallFilter"), "@default") {
		if strings.HasPrefix(name, "~") {
			return nil, fmt.Errorf("%s: lists of denied system calls are not supported", unitFile)
		}
		for _, call := range expand(name, groups) {
			if number, exists := numbers["SYS_"+strings.ToUpper(call)]; exists { // some are of other architectures
				p.Calls = append(p.Calls, number)
			}
		}
	}
	p.AddressFamilies, err = lookUp(setting(unit, "RestrictAddressFamilies"), numbers)
	if err != nil {
		return nil, err
	}
	p.Capabilities, err = lookUp(setting(unit, "CapabilityBoundingSet"), numbers)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// setting returns the words of all lines that assign to a key.
func setting(unit []byte, key string) []string {
	var words []string
	for line := range strings.Lines(string(unit)) {
		if value, found := strings.CutPrefix(line, key+"="); found {
			words = append(words, strings.Fields(value)...)
		}
	}
	return words
}

func lookUp(names []string, numbers map[string]uint32) ([]uint32, error) {
	var found []uint32
	for _, name := range names {
		number, exists := numbers[name]
		if !exists {
			return nil, fmt.Errorf("the unit has %s, which is unknown", name)
		}
		found = append(found, number)
	}
	return found, nil
}

// readConstants returns the constants SYS_*, AF_* and CAP_* from the source of golang.org/x/sys/unix, which has no
// table of their names.
func readConstants() (map[string]uint32, error) {
	dir, err := exec.Command("go", "list", "-find", "-f", "{{.Dir}}", "golang.org/x/sys/unix").Output()
	if err != nil {
		return nil, fmt.Errorf("find golang.org/x/sys/unix: %w", err)
	}
	definition := regexp.MustCompile(`(?m)^\t((?:SYS|AF|CAP)_\w+) += (\d\w*)$`)
	numbers := map[string]uint32{}
	for _, name := range []string{"zerrors_linux.go", "zsysnum_linux_" + runtime.GOARCH + ".go"} {
		source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), name))
		if err != nil {
			return nil, err
		}
		for _, match := range definition.FindAllStringSubmatch(string(source), -1) {
			number, err := strconv.ParseUint(match[2], 0, 32)
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", match[1], err)
			}
			numbers[match[1]] = uint32(number)
		}
	}
	return numbers, nil
}

// readGroups returns the members of systemd's groups of system calls, such as @mount. A member may be a group.
func readGroups() (map[string][]string, error) {
	listing, err := exec.Command("systemd-analyze", "syscall-filter").Output()
	if err != nil {
		return nil, fmt.Errorf("list the groups of system calls: %w", err)
	}
	groups := map[string][]string{}
	var group string
	for line := range strings.Lines(string(listing)) {
		word := strings.TrimSpace(line)
		if !strings.HasPrefix(line, " ") {
			group = word
		} else if !strings.HasPrefix(word, "#") {
			groups[group] = append(groups[group], word)
		}
	}
	return groups, nil
}

// expand returns the system calls that a name stands for.
func expand(name string, groups map[string][]string) []string {
	if !strings.HasPrefix(name, "@") {
		return []string{name}
	}
	var calls []string
	for _, member := range groups[name] {
		calls = append(calls, expand(member, groups)...)
	}
	return calls
}
