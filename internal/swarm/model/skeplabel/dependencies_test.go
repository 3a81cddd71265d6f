package skeplabel_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestDependenciesOf_listsEachOnceAndSaysWhichAreAwaited(t *testing.T) {
	for _, test := range []struct{ after, dependsOn, want string }{
		{"", "", "[]"},
		{"db", "", "[{db true}]"},
		{"", "cache,db", "[{cache false} {db false}]"},
		{"db", "cache,db", "[{db true} {cache false}]"},
		{"shop_db", "db", "[{shop_db true}]"},
		{"", " cache,,cache", "[{cache false}]"},
		{"db", strings.Repeat("a,", 10000), "[{db true}]"},
	} {
		labels := map[string]string{swarmv1.LabelStack: "shop", skeplabel.After: test.after, skeplabel.DependsOnLabel: test.dependsOn}
		if got := fmt.Sprint(skeplabel.DependenciesOf(&swarmv1.Annotations{Labels: labels})); got != test.want {
			t.Errorf("%q and %.20q: got %s, want %s", test.after, test.dependsOn, got, test.want)
		}
	}
}

func TestDependencyFind_leavesTheStackOnlyForAnAwaitedOne(t *testing.T) {
	exists := func(name string) bool { return slices.Contains([]string{"shop_db", "db", "proxy"}, name) }
	for dependency, want := range map[skeplabel.Dependency]string{
		{Name: "db"}:                   "shop_db true",
		{Name: "db", Awaited: true}:    "shop_db true",
		{Name: "proxy"}:                "shop_proxy false",
		{Name: "proxy", Awaited: true}: "proxy true",
		{Name: "gone", Awaited: true}:  "gone false",
	} {
		name, found := dependency.Find("shop", exists)
		if got := fmt.Sprint(name, " ", found); got != want {
			t.Errorf("%v: got %s, want %s", dependency, got, want)
		}
	}
}
