// Package registryauth chooses the login for a request that an engine sends to a registry, and tells why such
// a request has failed.
package registryauth

import (
	"context"
	"fmt"
	"regexp"

	"github.com/distribution/reference"
)

// Helpers asks credential helpers for a login to the registry of an image. It returns the value of the header
// X-Registry-Auth, or "" if they have none. A nil function has no logins.
type Helpers func(ctx context.Context, image string) (auth string, err error)

// refusal matches the words of registries, and of both image stores, for a missing or wrong login.
var refusal = regexp.MustCompile(`(?i)unauthorized|denied:|access denied|resource is denied|authentication required|` +
	`no basic auth credentials|authorization failed|403 forbidden`)

// Refused reports whether a registry has refused a request because of its login.
func Refused(err error) bool { return err != nil && refusal.MatchString(err.Error()) }

var timeout = regexp.MustCompile(`(?i)timeout|timed out|deadline exceeded`)

// TimedOut reports whether a request has failed because the registry did not respond.
func TimedOut(err error) bool { return err != nil && timeout.MatchString(err.Error()) }

// Try sends a request with the stored login or, if that is missing or refused, with the login of the helpers.
// Without a stored login, the last attempt has none. It returns the error of the last attempt.
func (h Helpers) Try(ctx context.Context, image, stored string, send func(auth string) error) error {
	if h == nil {
		return send(stored)
	}
	var err error
	if stored != "" {
		if err = send(stored); !Refused(err) {
			return err
		}
	}
	fresh, helperErr := h(ctx, image)
	if helperErr == nil && fresh != "" && fresh != stored {
		if err = send(fresh); !Refused(err) {
			return err
		}
	}
	if stored == "" {
		err = send("") // the image may be public
	}
	if Refused(err) && helperErr != nil {
		return fmt.Errorf("%w; %v", err, helperErr)
	}
	return err
}

// Host returns the registry of an image, or "" if its name is invalid.
func Host(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}
