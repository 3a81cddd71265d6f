package users

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/access"
)

// Limits of the registry, besides maxSize.
const (
	maxUsers = 1000
	maxHosts = 100 // in the certificates of managers
)

// Check returns an error unless a record may be stored. stacks are those that exist in the swarm.
func (r *Registry) Check(record *Record, replace bool, stacks []string) error {
	var others []*access.User
	hosts := map[string]bool{record.Host: true}
	for i := range r.Users {
		other := &r.Users[i]
		switch {
		case other.Name == record.Name && replace:
			if slices.Equal(other.Stacks, record.Stacks) {
				stacks = nil // a stack that was deployed since must not keep a key from being renewed
			}
			continue
		case other.Name == record.Name:
			return Errorf(errdefs.ErrConflict, "the user %s exists already: --replace gives it a new grant and "+
				"credential, and revokes the present ones", record.Name)
		case other.Account != nil && record.Account != nil && *other.Account == *record.Account:
			return Errorf(errdefs.ErrConflict, "uid %d is the user %s on this node: remove that user first",
				record.Account.UID, other.Name)
		}
		others, hosts[other.Host] = append(others, &other.User), true
	}
	switch {
	case len(others) >= maxUsers:
		return invalid("a swarm can have %d users: remove one first", maxUsers)
	case len(hosts) > maxHosts:
		return invalid("the users of a swarm can have %d different addresses: use one of the others", maxHosts)
	}
	return access.CheckUser(&record.User, others, stacks)
}

// Put stores a record that has passed Check, in the place of any with the same name.
func (r *Registry) Put(record Record) {
	r.Remove(record.Name)
	r.Users = append(r.Users, record)
	slices.SortFunc(r.Users, func(a, b Record) int { return strings.Compare(a.Name, b.Name) })
}

// Record returns the record for a request, without a credential.
func (a *AddRequest) Record(now time.Time) (Record, error) {
	record := Record{User: a.User, Added: now.UTC()}
	if a.Lifetime != 0 && (a.Lifetime < MinLifetime || a.Lifetime > MaxLifetime) {
		return record, invalid("a user must expire after at least a second and at most %d days",
			MaxLifetime/(24*time.Hour))
	}
	if a.Lifetime != 0 {
		record.Expires = record.Added.Add(a.Lifetime)
	}
	if a.Address == "" {
		return record, nil
	}
	var err error
	if record.Host, err = SplitAddress(a.Address); err != nil {
		return record, invalid("invalid address: %v", err)
	}
	if !IsHost(record.Host) {
		return record, invalid("invalid address: %q is no name or IP address of a machine", record.Host)
	}
	return record, nil
}

// Bind makes a certificate in DER the credential of a record.
func (r *Registry) Bind(record *Record, certificate []byte) error {
	parsed, err := x509.ParseCertificate(certificate)
	if err == nil {
		err = r.CA.CheckIssued(parsed)
	}
	if err != nil {
		return invalid("a user needs an account, or a certificate that this swarm has issued: %v", err)
	}
	if parsed.Subject.CommonName != record.Name {
		return invalid("the certificate is that of %s, not of %s", parsed.Subject.CommonName, record.Name)
	}
	record.Certificate, record.Expires = Fingerprint(certificate), parsed.NotAfter
	return nil
}

// Address returns the address for a user's context file. listen is the value of --user-listen on this manager,
// nodeIP its address in the swarm, and wanted the address in the request; each may be empty.
func Address(wanted, listen, nodeIP string) (address, warning string, err error) {
	const remedy = `start skep daemon with --user-listen :2376, or add "user-listen": ":2376" to ` +
		"/etc/skep/daemon.json and restart it"
	switch {
	case listen == "" && wanted == "":
		return "", "", Errorf(errdefs.ErrConflict, "this manager does not listen for users: %s. "+
			"If another manager listens, give its address with --address", remedy)
	case listen == "":
		return wanted, fmt.Sprintf("this manager does not listen for users, so the file works only if %s leads to "+
			"another one that does. If none does, %s", wanted, remedy), nil
	case wanted != "":
		return wanted, "", nil
	}
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "", "", err
	}
	if !IsHost(host) {
		host = ""
	}
	if host = cmp.Or(host, nodeIP); !IsHost(host) {
		return "", "", invalid("this manager does not know its own address: give it with --address")
	}
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		warning = fmt.Sprintf("the file works only on this manager, because its address is %s", host)
	}
	return net.JoinHostPort(host, port), warning, nil
}

// Errorf returns an error of a kind of package errdefs, without the kind in its text.
func Errorf(kind error, format string, args ...any) error {
	return &kindError{kind, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return Errorf(errdefs.ErrInvalidArgument, format, args...)
}

type kindError struct {
	kind error
	text string
}

func (e *kindError) Error() string { return e.text }
func (e *kindError) Unwrap() error { return e.kind }
