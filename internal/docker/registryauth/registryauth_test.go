package registryauth_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/skep/skep/internal/docker/registryauth"
)

func TestTry(t *testing.T) {
	gives := func(auth string, err error) registryauth.Helpers {
		return func(context.Context, string) (string, error) { return auth, err }
	}
	broken := gives("", errors.New("the helper has failed"))
	for _, c := range []struct {
		name, stored, valid string
		helpers             registryauth.Helpers
		sent                []string
		err                 string
	}{
		{"without helpers", "old", "new", nil, []string{"old"}, "unauthorized"},
		{"the stored login comes first", "old", "old", gives("new", nil), []string{"old"}, "<nil>"},
		{"the stored login is refused", "old", "new", gives("new", nil), []string{"old", "new"}, "<nil>"},
		{"no stored login", "", "new", gives("new", nil), []string{"new"}, "<nil>"},
		{"a public image and a wrong helper", "", "", gives("new", nil), []string{"new", ""}, "<nil>"},
		{"a public image and a broken helper", "", "", broken, []string{""}, "<nil>"},
		{"the helper has the stored login", "old", "new", gives("old", nil), []string{"old"}, "unauthorized"},
		{"a broken helper is named", "old", "new", broken, []string{"old"}, "unauthorized; the helper has failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var sent []string
			err := c.helpers.Try(t.Context(), "app", c.stored, func(auth string) error {
				if sent = append(sent, auth); auth != c.valid {
					return errors.New("unauthorized")
				}
				return nil
			})
			if !slices.Equal(sent, c.sent) || fmt.Sprint(err) != c.err {
				t.Errorf("sent %q and returned %v, want %q and %s", sent, err, c.sent, c.err)
			}
		})
	}
}

func TestRefused(t *testing.T) {
	for message, want := range map[string]bool{
		`Head "https://r.example/v2/app/manifests/1": no basic auth credentials`:       true,
		"unauthorized: authentication required":                                        true,
		"denied: Your authorization token has expired. Reauthenticate and try again.":  true,
		"pull access denied for app, repository does not exist or may require a login": true,
		"unexpected status from HEAD request to https://r.example/v2/: 403 Forbidden":  true,
		"mkdir /var/lib/docker/tmp: permission denied":                                 false,
		"dial tcp 192.0.2.1:443: connect: connection refused":                          false,
		"manifest unknown":            false,
		"error from registry: denied": true,
		"error from registry: Your authorization token has expired": true,
	} {
		if got := registryauth.Refused(errors.New(message)); got != want {
			t.Errorf("Refused(%q) = %t", message, got)
		}
	}
}

func TestTry_usesTheHelpersAfterAnyAnswerOfTheRegistry(t *testing.T) {
	helpers := registryauth.Helpers(func(context.Context, string) (string, error) { return "new", nil })
	for _, c := range []struct{ stored, fresh, want string }{
		{"error from registry: denied", "", "<nil>"},
		{"error from registry: Anmeldung abgelaufen", "", "<nil>"},
		{"error from registry: your session has timed out", "", "<nil>"},
		{"r.test/timeout:1: not found", "", "<nil>"},
		{"dial tcp: i/o timeout", "", "dial tcp: i/o timeout"},
		{"manifest unknown", "unauthorized", "manifest unknown"},
		{"unauthorized", "manifest unknown", "manifest unknown"},
		{"manifest unknown", "manifest unknown", "manifest unknown"},
		{"go away", "no space left", "go away; second attempt: no space left"},
	} {
		err := helpers.Try(t.Context(), "app", "old", func(auth string) error {
			if answer := map[string]string{"old": c.stored, "new": c.fresh}[auth]; answer != "" {
				return errors.New(answer)
			}
			return nil
		})
		if fmt.Sprint(err) != c.want {
			t.Errorf("%q and then %q: got %v, want %s", c.stored, c.fresh, err, c.want)
		}
	}
}
