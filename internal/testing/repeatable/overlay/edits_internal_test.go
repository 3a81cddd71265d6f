package main

import "testing"

func TestEdit_needsItsTextExactlyOnce(t *testing.T) {
	e := edit{"file.go", "old", "new"}
	if got, err := e.apply("an old line"); err != nil || got != "an new line" {
		t.Errorf("got %q, %v", got, err)
	}
	for _, source := range []string{"another line", "old and old"} {
		if got, err := e.apply(source); err == nil {
			t.Errorf("%q became %q without an error", source, got)
		}
	}
}
