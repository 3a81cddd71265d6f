//go:build linux

package ui_test

import "testing"

// seeUsage looks at the charts of the service web, which has two tasks, and at the doctor's report.
func seeUsage(t *testing.T, b *browser) {
	t.Helper()
	b.press(t, "Overview")
	b.wantText(t, "#doctor", "The last report of skep doctor")
	b.wantText(t, "#totals", "CPUs used")
	b.wantText(t, "#tiles", "Memory used")
	b.picture(t, "doctor")
	b.press(t, "Services")
	b.press(t, "web")
	b.wantText(t, "#usage-CPUs figcaption", "by 2 containers")
	b.wantText(t, "#usage-Memory figcaption", "by 2 containers")
	b.picture(t, "use of a service")
	b.press(t, "n2")
	b.wantText(t, "#usage", "sum of the node's containers")
	b.wantText(t, "#usage-CPUs", "capacity")
	b.picture(t, "use of a node")
}
