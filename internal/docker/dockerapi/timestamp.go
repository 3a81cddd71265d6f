package dockerapi

import (
	"strconv"
	"strings"
	"time"
)

// Timestamp parses a time in a query parameter: Unix seconds with up to nine decimals, or
// RFC 3339. An empty string is the zero time.
func Timestamp(name, s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return t, nil
	}
	seconds, fraction, _ := strings.Cut(s, ".")
	sec, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil || len(fraction) > 9 {
		return time.Time{}, Invalid("%s: %q is no time: give seconds since 1970, with decimals if you like", name, s)
	}
	nano, err := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
	if err != nil || nano < 0 {
		return time.Time{}, Invalid("%s: %q is no time: give seconds since 1970, with decimals if you like", name, s)
	}
	return time.Unix(sec, nano), nil
}
