package multiengine_test

import (
	"testing"

	"github.com/skep/skep/internal/testing/leaktest"
)

// No goroutine may be left after the tests.
func TestMain(m *testing.M) { leaktest.Main(m) }
