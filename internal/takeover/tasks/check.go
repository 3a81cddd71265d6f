package tasks

import "context"

// Check returns a *ProblemsError if the tasks cannot move yet, and the number of tasks on engines.
func Check(ctx context.Context, api API) (left int, err error) {
	s, err := read(ctx, api)
	if err != nil {
		return 0, err
	}
	for _, all := range s.onEngines() {
		left += len(all)
	}
	_, err = next(s, Options{})
	return left, err
}
