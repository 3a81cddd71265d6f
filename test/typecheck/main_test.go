package main

import (
	"strings"
	"testing"
)

func TestCheck_findsWhatADependencyLacksOnAnotherSystem(t *testing.T) {
	app := []string{"./testdata/app"}
	if err := check("linux/arm64", app); err != nil {
		t.Errorf("on Linux: %v", err)
	}
	err := check("windows/amd64", app)
	if err == nil || !strings.Contains(err.Error(), "undefined: onlyOnLinux") {
		t.Errorf("on Windows: got %v, want the missing function", err)
	}
}
