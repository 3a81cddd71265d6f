package fanout

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
)

// Failure is the error of an operation on one of several engines.
type Failure struct {
	From *engine.Engine
	Err  error
}

// maxReasons is how many different errors one message contains.
const maxReasons = 5

// Describe lists the failed engines by error: "n1, n2: no space left on device; n3:
// conflict".
func Describe(failed []Failure) string {
	var reasons []string
	engines := map[string][]string{}
	for _, f := range failed {
		reason := Reason(f.Err)
		if engines[reason] == nil {
			reasons = append(reasons, reason)
		}
		engines[reason] = append(engines[reason], f.From.Name())
	}
	var described []string
	for _, reason := range reasons[:min(len(reasons), maxReasons)] {
		described = append(described, strings.Join(engines[reason], ", ")+": "+reason)
	}
	if more := len(reasons) - len(described); more > 0 {
		described = append(described, fmt.Sprintf("and %d other errors", more))
	}
	return strings.Join(described, "; ")
}

// Reason returns the text of an error for a message that already names the engine.
func Reason(err error) string {
	var unreachable *engine.UnreachableError
	if errors.As(err, &unreachable) {
		return "cannot be reached: " + unreachable.Err.Error()
	}
	return oneLine(err.Error())
}

// statusOf returns the HTTP status for an engine's error.
func statusOf(err error) int {
	var status *engine.StatusError
	var unreachable *engine.UnreachableError
	switch {
	case errors.As(err, &status):
		return status.Status
	case errors.Is(err, engine.ErrTooOld):
		return http.StatusBadRequest
	case errors.As(err, &unreachable):
		return http.StatusServiceUnavailable
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout
	default:
		return http.StatusInternalServerError
	}
}

// CommonError returns the error if all engines failed with the same one, else nil.
func CommonError(failed []Failure) error {
	for _, f := range failed {
		if statusOf(f.Err) != statusOf(failed[0].Err) || Reason(f.Err) != Reason(failed[0].Err) {
			return nil
		}
	}
	return failed[0].Err
}

// PartialError returns the error of an operation that failed on some engines. It has the
// status of the first failure and lists the errors, and the engines in done on which the
// operation succeeded.
func PartialError(failed []Failure, done []string, did string) error {
	text := Describe(failed)
	if len(done) > 0 {
		text += "; " + did + " on " + strings.Join(done, ", ")
	}
	return &engine.StatusError{Status: statusOf(failed[0].Err), Message: text}
}

// Split separates the successful replies from the failures.
func Split[T any](replies []Reply[T]) (done []Reply[T], failed []Failure) {
	for _, r := range replies {
		if r.Err != nil {
			failed = append(failed, Failure{r.From, r.Err})
		} else {
			done = append(done, r)
		}
	}
	return done, failed
}

// Names returns the names of the engines that replied.
func Names[T any](replies []Reply[T]) []string {
	names := make([]string, len(replies))
	for i, r := range replies {
		names[i] = r.From.Name()
	}
	return names
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
