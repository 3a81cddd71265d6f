package convert

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// specError collects the first error of a spec conversion. Conversion functions continue
// after an error, and their caller checks it at the end.
type specError struct{ err error }

func (r *specError) set(format string, args ...any) {
	if r.err == nil {
		r.err = dockerapi.Invalid(format, args...)
	}
}

// storedEnum returns the enum value with the given API name, and unset for "". For an
// unknown name it records an error; complaint is its format, with one verb for the name.
func storedEnum[E ~int32, W ~string](r *specError, values map[string]int32, word W, unset E, complaint string) E {
	if word == "" {
		return unset
	}
	value, ok := ParseEnum[E](values, string(word))
	if !ok {
		r.set(complaint, string(word))
	}
	return value
}

// storedDuration stores 0 as unset: the API's plain durations do not distinguish them.
func storedDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

func storedOptionalDuration(d *time.Duration) *durationpb.Duration {
	if d == nil {
		return nil
	}
	return durationpb.New(*d)
}

func optionalDurationOf(d *durationpb.Duration) *time.Duration {
	if d == nil {
		return nil
	}
	out := d.AsDuration()
	return &out
}

// convertAll converts all elements of a list. An empty list becomes nil.
func convertAll[From, To any](all []From, translate func(From) To) []To {
	if len(all) == 0 {
		return nil
	}
	out := make([]To, len(all))
	for i, one := range all {
		out[i] = translate(one)
	}
	return out
}
