package stackdata

import (
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
)

// Data is the local data of some services. It does not change, and is safe for concurrent use.
type Data struct {
	View *store.View
	// Users has the services that mount a volume or a path, by its name.
	Users map[string][]*records.User
}

// Read returns the data of all stored services.
func Read(v *store.View) *Data { return &Data{View: v, Users: records.Users(v)} }
