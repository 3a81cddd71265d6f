package users

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
	"time"

	"github.com/skep/skep/internal/swarm/access"
)

// Path is the path of the users in the API. All routes at and below it are for admins.
//
// A user with a certificate is added in two requests. POST Path/NAME/certificate checks the AddRequest and issues a
// certificate, but changes no user. When the client has saved it, POST Path stores the user. So a client that fails in
// between leaves no user without a file, and has revoked no certificate.
const Path = "/skep/users"

// The lifetimes of credentials. Accounts have no default.
const (
	DefaultLifetime = 90 * 24 * time.Hour
	MinLifetime     = time.Second
	MaxLifetime     = 730 * 24 * time.Hour
)

// AddRequest is the body of both requests that add a user.
type AddRequest struct {
	access.User
	// Replace allows that the user exists. Its former grant and credential then end.
	Replace bool `json:",omitempty"`
	// Lifetime is that of the credential, in nanoseconds; zero selects the default.
	Lifetime time.Duration `json:",omitempty"`
	// Address is the HOST:PORT at which the user reaches a manager; empty selects the one that gets the request.
	Address string `json:",omitempty"`

	// CertificateRequest is set in the first request, and Certificate in the second. Both are DER.
	CertificateRequest []byte `json:",omitempty"`
	Certificate        []byte `json:",omitempty"`
	// Account is a name or UID on the manager that gets the request. It takes the place of a certificate.
	Account string `json:",omitempty"`
}

// Issued is the response with a user's certificate.
type Issued struct {
	CA, Certificate []byte // DER
	Address         string
	Warning         string `json:",omitempty"`
}

// Status is a user as the API shows it.
type Status struct {
	Record
	// Node is the hostname of the node with the user's account, or its ID if the node is gone.
	Node string `json:",omitempty"`
	// Socket is the path of the socket for accounts. It is set only when a user with an account is added.
	Socket string `json:",omitempty"`
	// Warnings are about likely mistakes in the grant. They are set only when a user is added.
	Warnings []string `json:",omitempty"`
}

var hostName = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9_-]{0,62}(\.[a-zA-Z0-9_][a-zA-Z0-9_-]{0,62})*$`)

// maxHostName is the limit of DNS, in bytes.
const maxHostName = 253

// IsHost reports whether clients can connect to a name or IP address, and a certificate can have it.
func IsHost(host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return !ip.IsUnspecified()
	}
	return len(host) <= maxHostName && hostName.MatchString(host)
}

// SplitAddress returns the host of HOST:PORT, which may be empty, after checking the port.
func SplitAddress(address string) (host string, err error) {
	host, port, err := net.SplitHostPort(address)
	if number, _ := strconv.ParseUint(port, 10, 32); err != nil || number == 0 || number > 65535 {
		return "", fmt.Errorf("want HOST:PORT with a port from 1 to 65535, not %q", address)
	}
	return host, nil
}
