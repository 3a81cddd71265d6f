package faultlog_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/faultlog"
)

func TestJournal_keepsFaultsUntilTheyEndAndErrorsForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var journal faultlog.Journal
		want := func(texts string) {
			t.Helper()
			var got []string
			lasting, past := journal.Entries()
			for _, e := range append(lasting, past...) {
				got = append(got, e.Text+e.Remedy)
			}
			if strings.Join(got, "|") != texts {
				t.Errorf("got %q, want %q", got, texts)
			}
		}
		log := journal.Logger(slog.New(slog.DiscardHandler)).With("part", "agent")
		log.Warn("retrying")
		log.Error("killed", "container", 1)
		log.Error("killed", "container", 2)
		log.Warn("no audit log", "err", errors.New("disk full"), faultlog.Lasting("audit", "Free space."))
		want("no audit log (err: disk full)Free space.|killed (container: 2)")
		<-time.After(25 * time.Hour)
		want("no audit log (err: disk full)Free space.")
		faultlog.Ended(log, "audit")
		want("")
	})
}

func TestJournal_hasALimitButTheLogGetsEverything(t *testing.T) {
	var journal faultlog.Journal
	var out strings.Builder
	log := journal.Logger(slog.New(slog.NewTextHandler(&out, nil)))
	for i := range 100 {
		log.Error("broken", faultlog.Lasting(fmt.Sprint(i), "Mend it."))
	}
	if lasting, _ := journal.Entries(); len(lasting) != 32 {
		t.Errorf("the journal has %d entries", len(lasting))
	}
	if got := strings.Count(out.String(), `msg=broken remedy="Mend it."`); got != 100 {
		t.Errorf("the log has %d entries:\n%s", got, &out)
	}
}
