package composefile

import (
	"strings"
	"testing"
)

func TestInterruptible_turnsAPanicOfTheLoaderIntoAnError(t *testing.T) {
	var value any = 1
	_, err := interruptible(t.Context(), func() (string, error) { return value.(string), nil })
	if err == nil || !strings.Contains(err.Error(), "wrong type") {
		t.Errorf("got %v, want an error about the wrong type", err)
	}
}
