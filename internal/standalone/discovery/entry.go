package discovery

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Entry is the address of one engine, "host:port" or "unix:///path". [ParseEntries] and [Builder]
// return only valid ones.
type Entry string

func (e Entry) String() string { return string(e) }

// Entries are unique addresses in the order of their source.
type Entries []Entry

// Diff returns the entries that are missing in old, in the order of e, and those that are only in
// old, in its order. The position of entries does not matter.
func (e Entries) Diff(old Entries) (added, removed Entries) {
	return e.minus(old), old.minus(e)
}

func (e Entries) minus(other Entries) Entries {
	there := make(map[Entry]bool, len(other))
	for _, entry := range other {
		there[entry] = true
	}
	var rest Entries
	for _, entry := range e {
		if !there[entry] {
			rest = append(rest, entry)
		}
	}
	return rest
}

// ParseEntries parses a comma-separated list of addresses and address ranges. It skips blank items
// and removes duplicates.
func ParseEntries(list string) (Entries, error) {
	var b Builder
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		if err := b.Add(item); err != nil {
			return nil, err
		}
	}
	return b.Entries(), nil
}

// ParseAddress parses the announced address of one engine, host:port, in canonical form. Ranges are
// rejected, since they could name any number of engines, and so are sockets, which are only valid on
// one machine.
func ParseAddress(text string) (Entry, error) {
	notOne := fmt.Errorf("%q is not host:port, the address of one engine", text[:min(len(text), 64)])
	if strings.Contains(text, "[") {
		// Anything but an IPv6 address is a range here, and may be long.
		if _, err := netip.ParseAddrPort(text); err != nil {
			return "", notOne
		}
	}
	entries, err := ParseEntries(text)
	switch {
	case err != nil:
		return "", err
	case len(entries) != 1 || string(entries[0]) != text || strings.HasPrefix(text, "unix://"):
		return "", notOne
	}
	return entries[0], nil
}

// Builder collects entries in order and without duplicates. The zero Builder is empty and ready to
// use.
type Builder struct {
	entries Entries
	seen    map[Entry]bool
	// parsed counts all parsed addresses, including duplicates and invalid ones. It bounds the work
	// that short texts with ranges can cause.
	parsed int
}

// Add adds the entries of an item: an address, or several if it contains numeric ranges like [1:20].
// If it fails, it adds none of them.
func (b *Builder) Add(item string) error {
	p, err := parsePattern(item)
	if err != nil {
		return err
	}
	if p.count > MaxEntries-b.parsed {
		return tooMany(item)
	}
	entries := make(Entries, 0, p.count)
	for text := range p.expand() {
		b.parsed++
		entry, err := parseEntry(text)
		if err != nil {
			return err
		}
		entries = append(entries, entry)
	}
	if b.seen == nil {
		b.seen = make(map[Entry]bool, len(entries))
	}
	for _, entry := range entries {
		if !b.seen[entry] {
			b.seen[entry] = true
			b.entries = append(b.entries, entry)
		}
	}
	return nil
}

// AddAddress adds the address of one engine; see [ParseAddress].
func (b *Builder) AddAddress(text string) error {
	if _, err := ParseAddress(text); err != nil {
		return err
	}
	return b.Add(text)
}

// Entries returns the entries added so far.
func (b *Builder) Entries() Entries { return slices.Clone(b.entries) }

// parseEntry parses an address without ranges.
func parseEntry(text string) (Entry, error) {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }) {
		return "", fmt.Errorf("address %q: white space or unprintable characters in address", text)
	}
	if path, ok := strings.CutPrefix(text, "unix://"); ok {
		if !strings.HasPrefix(path, "/") {
			return "", fmt.Errorf("address %s: the path of a socket must be absolute, as in unix:///run/docker.sock", text)
		}
		return Entry(text), nil
	}
	address := strings.TrimPrefix(text, "tcp://")
	if strings.Contains(address, "://") {
		return "", fmt.Errorf("address %s: use host:port or unix:///path", text)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", explainSplit(address, err)
	}
	if err := checkHost(host); err != nil {
		return "", fmt.Errorf("address %s: %w", text, err)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("address %s: the port must be a number from 1 to 65535", text)
	}
	return Entry(address), nil
}

func explainSplit(address string, err error) error {
	if before, after, found := strings.Cut(address, "["); found && before != "" {
		if end := strings.IndexByte(after, ']'); end >= 0 {
			after = after[:end+1]
		}
		return fmt.Errorf("address %s: [%s is not a numeric range like [1:20]", address, after)
	}
	var addrErr *net.AddrError
	if errors.As(err, &addrErr) && addrErr.Err == "missing port in address" {
		// The most common mistake is a token or cluster name without a scheme.
		return fmt.Errorf("%w, please check you are using the correct discovery (missing token:// ?)", err)
	}
	return err
}

func checkHost(host string) error {
	switch {
	case host == "":
		return errors.New("missing host in address")
	case strings.ContainsAny(host, `/\?#@"'<>[]`):
		return fmt.Errorf("%q is not the name or IP address of a host", host)
	case strings.Contains(host, ":"):
		if _, err := netip.ParseAddr(host); err != nil {
			return fmt.Errorf("%q is not an IPv6 address", host)
		}
	}
	return nil
}
