package builds

import (
	"net/url"
	"slices"
	"testing"
)

func TestExtractPlacementArgs_ordersExpressionsByName(t *testing.T) {
	for range 20 {
		query := url.Values{"buildargs": {`{"constraint:zone":"=~a","constraint:disk":"=~ssd","constraint:arch":"=~arm"}`}}
		got, err := extractPlacementArgs(query)
		if err != nil || len(got) != 3 || !slices.IsSorted(got) {
			t.Fatalf("got %q, %v", got, err)
		}
	}
}
