package fanout

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"strconv"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// Merge merges the responses of several engines and logs the engines that failed. There
// must be at least one reply. If all engines failed, it returns the first error.
func Merge(logger *slog.Logger, incomplete string, replies []Reply[*rawjson.Object]) ([]byte, error) {
	done, failed := Split(replies)
	if len(done) == 0 {
		return nil, failed[0].Err
	}
	if err := TooOld(failed); err != nil {
		return nil, err
	}
	if len(failed) > 0 {
		logger.Warn(incomplete, "failed", Describe(failed))
	}
	answers := make([]*rawjson.Object, len(done))
	for i, r := range done {
		answers[i] = r.Value
	}
	merged, err := mergeAnswers(answers)
	if err != nil {
		return nil, err
	}
	return merged.Bytes(), nil
}

// TooOld returns the first error that is an engine.ErrTooOld. An answer must not just leave such an engine out.
func TooOld(failed []Failure) error {
	for _, f := range failed {
		if errors.Is(f.Err, engine.ErrTooOld) {
			return f.Err
		}
	}
	return nil
}

// mergeAnswers merges the responses of several engines to the same request, including fields
// unknown to this version of skep: arrays are concatenated, numbers are added, objects are merged, null is
// ignored, and of any other type the first value is used. It modifies and returns the first of answers;
// there must be at least one.
func mergeAnswers(answers []*rawjson.Object) (*rawjson.Object, error) {
	merged := answers[0]
	for _, key := range keysOf(answers) {
		values := make([]json.RawMessage, 0, len(answers))
		for _, a := range answers {
			if value, ok := a.Get(key); ok {
				values = append(values, value)
			}
		}
		value, err := mergeValues(values)
		if err != nil {
			return nil, fmt.Errorf("merge %q: %w", key, err)
		}
		merged.SetRaw(key, value)
	}
	return merged, nil
}

// keysOf returns the keys of all answers in order of first appearance.
func keysOf(answers []*rawjson.Object) []string {
	var keys []string
	seen := map[string]bool{}
	for _, a := range answers {
		for _, key := range a.Keys() {
			if !seen[key] {
				seen[key] = true
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// mergeValues merges the values of one key; there must be at least one. The first value that is
// not null determines the type, and values of other types are ignored.
func mergeValues(values []json.RawMessage) (json.RawMessage, error) {
	for len(values) > 1 && string(values[0]) == "null" {
		values = values[1:]
	}
	switch c := values[0][0]; {
	case len(values) == 1:
		return values[0], nil
	case c == '[':
		return joinArrays(values)
	case c == '{':
		return mergeObjects(values)
	case c == '-' || '0' <= c && c <= '9':
		return addNumbers(values), nil
	default:
		return values[0], nil
	}
}

func mergeObjects(values []json.RawMessage) (json.RawMessage, error) {
	objects := []*rawjson.Object{{}}
	for _, value := range values {
		if o, err := rawjson.ParseObject(value); err == nil {
			objects = append(objects, o)
		}
	}
	merged, err := mergeAnswers(objects)
	if err != nil {
		return nil, err
	}
	return merged.Bytes(), nil
}

func joinArrays(arrays []json.RawMessage) (json.RawMessage, error) {
	var all []json.RawMessage
	for _, array := range arrays {
		if array[0] != '[' {
			continue
		}
		elements, err := rawjson.Split(array)
		if err != nil {
			return nil, err
		}
		all = append(all, elements...)
	}
	return rawjson.Join(all), nil
}

// addNumbers adds numbers without loss of precision if all are integers: sums of bytes may
// exceed what a float64 can represent exactly.
func addNumbers(numbers []json.RawMessage) json.RawMessage {
	sum, whole := new(big.Int), true
	var float float64
	for _, n := range numbers {
		f, err := strconv.ParseFloat(string(n), 64)
		if err != nil {
			continue // not a number, or null
		}
		float += f
		if i, ok := new(big.Int).SetString(string(n), 10); ok {
			sum.Add(sum, i)
		} else {
			whole = false
		}
	}
	if whole {
		return json.RawMessage(sum.String())
	}
	raw, err := json.Marshal(float)
	if err != nil { // infinite, which JSON cannot represent
		return numbers[0]
	}
	return raw
}
