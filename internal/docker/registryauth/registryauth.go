// Package registryauth chooses the login for a request that an engine sends to a registry, and tells why such
// a request has failed.
package registryauth

import (
	"context"
	"fmt"
	"regexp"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
)

// Helpers asks credential helpers for a login to the registry of an image. It returns the value of the header
// X-Registry-Auth, or "" if they have none. A nil function has no logins.
type Helpers func(ctx context.Context, image string) (auth string, err error)

// refusal matches the words of registries, and of both image stores, for a missing or wrong login.
var refusal = regexp.MustCompile(`(?i)unauthorized|denied:|access denied|resource is denied|authentication required|` +
	`no basic auth credentials|authorization failed|403 forbidden|registry: denied|token has expired`)

// Refused reports whether a registry is known to have refused a request because of its login. It misses some refusals:
// containerd's image store may pass on only the registry's own words.
func Refused(err error) bool {
	return err != nil && (errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err) || refusal.MatchString(err.Error()))
}

// timeout matches whole phrases, because errors also have the names of images and the words of registries.
var timeout = regexp.MustCompile(`(?i)(i/o|handshake|gateway) timeout|timeout (exceeded|awaiting)|deadline exceeded|` +
	`(connection|operation|registry \S+ has) timed out`)

// TimedOut reports whether a request has failed because the registry did not respond.
func TimedOut(err error) bool { return err != nil && timeout.MatchString(err.Error()) }

// Try sends a request with the stored login and, if that is missing or the request fails, with the login of the
// helpers. Without a stored login, the last attempt has none. A registry that does not respond is asked only once.
func (h Helpers) Try(ctx context.Context, image, stored string, send func(auth string) error) error {
	if h == nil {
		return send(stored)
	}
	var result error
	attempt := func(auth string) (isFinal bool) {
		err := send(auth)
		result = combine(result, err)
		return err == nil || TimedOut(err) || ctx.Err() != nil
	}
	if stored != "" && attempt(stored) {
		return result
	}
	fresh, helperErr := h(ctx, image)
	hasOther := helperErr == nil && fresh != "" && fresh != stored
	if hasOther && attempt(fresh) {
		return result
	}
	if stored == "" && attempt("") { // the image may be public
		return result
	}
	if helperErr != nil {
		return fmt.Errorf("%w; %v", result, helperErr)
	}
	return result
}

// combine returns the result of two attempts. The refusal of one login does not hide why the other one has failed.
func combine(first, second error) error {
	switch {
	case first == nil, second == nil, Refused(first):
		return second
	case Refused(second), first.Error() == second.Error():
		return first
	}
	return fmt.Errorf("%w; second attempt: %w", first, second)
}

// Host returns the registry of an image, or "" if its name is invalid.
func Host(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}
