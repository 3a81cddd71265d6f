package words

import (
	"slices"
	"strings"
)

// Nearest returns the first of the known names that has the smallest edit distance to name, ignoring its letter case.
// known must not be empty.
func Nearest(name string, known []string) string {
	const maxLength = 64 // limits the work for very long names
	name = strings.ToLower(name[:min(len(name), maxLength)])
	return slices.MinFunc(known, func(a, b string) int { return EditDistance(name, a) - EditDistance(name, b) })
}

// EditDistance returns how many bytes must be inserted, deleted or replaced to turn a into b.
func EditDistance(a, b string) int {
	row := make([]int, len(b)+1) // row[j] is the distance between the part of a read so far and b[:j]
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0]++
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			above := row[j+1]
			row[j+1] = min(diagonal, row[j]+1, above+1)
			diagonal = above
		}
	}
	return row[len(b)]
}
