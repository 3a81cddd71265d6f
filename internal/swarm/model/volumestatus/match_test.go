package volumestatus_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestMatch_prefersNamesToMounts_andUsesNoDataTwice(t *testing.T) {
	name := volumestatus.NameKey
	mount := func(service, target string) string { return volumestatus.MountKey(service, "1", target) }
	staging := []volumestatus.StackVolume{
		{Name: "/srv/staging/files", Keys: []string{mount("web", "/files")}},
		{Name: "/srv/staging/files/tmp", Keys: []string{mount("web", "/tmp")}},
		{Name: "staging_data17", Keys: []string{name("data17"), mount("db", "/data")}},
		{Name: "staging_data", Keys: []string{name("data"), mount("old", "/data")}},
		{Name: "staging_db.1-cd", Keys: []string{mount("db", "/logs")}},
	}
	got := volumestatus.Match(staging, []string{"/srv/shop/files", "shop_data", "shop_db.1-ab", "shop_tmp"}, map[string]string{
		mount("web", "/files"): "/srv/shop/files", mount("web", "/tmp"): "shop_tmp", mount("db", "/logs"): "shop_db.1-ab",
		name("data"): "shop_data", mount("db", "/data"): "shop_data", name("data17"): "not in the archive",
	})
	want := map[string]string{
		"/srv/staging/files": "/srv/shop/files", "/srv/staging/files/tmp": "/srv/shop/files/tmp",
		"staging_data": "shop_data", "staging_db.1-cd": "shop_db.1-ab",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
