package apiversion

import "fmt"

// OldestEngine is the oldest version of Docker Engine that skep supports, and OldestEngineAPI
// its API version. Podman, which has its own version numbers, is judged by the latter.
var (
	OldestEngine    = Version{20, 10}
	OldestEngineAPI = Version{1, 41}
)

// CheckEngine returns an error if an engine of the given version, which speaks api, is too old.
func CheckEngine(version string, api Version) error {
	if api.Less(OldestEngineAPI) {
		return fmt.Errorf("its version %s (API %s) is too old: skep needs Docker Engine %s (API %s) or later; upgrade the engine",
			version, api, OldestEngine, OldestEngineAPI)
	}
	return nil
}
