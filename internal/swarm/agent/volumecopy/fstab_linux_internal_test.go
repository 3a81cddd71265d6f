//go:build linux

package volumecopy

import "testing"

func TestMissingMount_isOneThatTheMachineShouldHave(t *testing.T) {
	const table = `# /dev/sdx /srv/comment ext4 defaults
UUID=1 / ext4 defaults 0 1
/dev/sdb /srv/data/ ext4 defaults,nofail 0 2
/dev/sdc /srv/my\040disk ext4 defaults 0 2
/dev/sdd /srv/usb ext4 noauto,user 0 0
/dev/sde /srv/mounted ext4 defaults 0 2
/swapfile none swap sw 0 0
`
	for path, want := range map[string]string{
		"/srv/data": "/srv/data", "/srv/data/db": "/srv/data", "/srv/my disk/db": "/srv/my disk",
		"/srv/database": "", "/srv/usb/db": "", "/srv/mounted/db": "", "/srv/comment": "",
	} {
		if got := missingMount(table, []string{"/srv/mounted"}, path); got != want {
			t.Errorf("for %s, the missing mount is %q, want %q", path, got, want)
		}
	}
}
