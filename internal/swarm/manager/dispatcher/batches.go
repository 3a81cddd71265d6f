package dispatcher

import "iter"

// batches splits items into slices of at most limit bytes. A larger item gets a slice of its own.
func batches[T any](all []T, limit int, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		sum, from := 0, 0
		for i, one := range all {
			s := size(one)
			if sum+s > limit && i > from {
				if !yield(all[from:i:i]) {
					return
				}
				sum, from = 0, i
			}
			sum += s
		}
		if from < len(all) {
			yield(all[from:])
		}
	}
}
