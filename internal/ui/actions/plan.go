package actions

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/url"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/ui/model"
)

// plan is what an action would do now.
type plan struct {
	Title   string   // such as "Drain n3"
	Effects []string // what will happen, a sentence each
	Warn    []string // what may be unexpected or is lost
	Refused string   // why it cannot be done; "" if it can
	Changes []change // for rollbacks
	Fields  []field
	Button  string
	State   string // of the object. A form with another state is out of date.
	// Base identifies the values that the fields begin with, if the form replaces them as a whole.
	Base string
	// Discarded is what the user had entered in a form with another Base.
	Discarded []field

	home    string // the page to return to if the user comes from nowhere
	removes bool
	// risks returns the harm that a form's values would do, a sentence each. It may be nil.
	risks func(form url.Values) []string
	// apply does it, and returns Docker's warnings.
	apply func(ctx context.Context, form url.Values) ([]string, error)
}

// change is a setting with its present and its next value.
type change struct{ Name, Now, Next string }

// target is the object of an action.
type target struct {
	api   *skepclient.Client
	feed  Feed
	view  *model.View
	id    string
	query url.Values
}

type planner func(context.Context, *target) (*plan, error)

// planners returns the functions of all actions by kind and name.
func planners() map[string]planner {
	return map[string]planner{
		"service scale":       scaleService,
		"service image":       updateImage,
		"service rollback":    rollBackService,
		"service restart":     restartService,
		"service remove":      removeService,
		"service environment": editEnvironment,
		"service limits":      editLimits,
		"service constraints": editConstraints,
		"service run":         runJob,
		"stack remove":        removeStack,
		"stack failover":      failOverStack,
		"node labels":         editNodeLabels,
		"node drain":          drainNode,
		"node pause":          pauseNode,
		"node activate":       activateNode,
		"node promote":        promoteNode,
		"node demote":         demoteNode,
		"node remove":         removeNode,
		"task restart":        restartTask,
		"container start":     startContainer,
		"container stop":      stopContainer,
		"container restart":   restartContainer,
		"container remove":    removeContainer,
		"network remove":      removeNetwork,
		"volume remove":       removeVolume,
		"volume move":         moveVolume,
		"volume cancel-move":  cancelMove,
		"secret create":       createSecret,
		"secret content":      changeSecret,
		"config create":       createConfig,
		"config content":      changeConfig,
		"secret remove":       removeSecret,
		"config remove":       removeConfig,
	}
}

// fingerprint identifies the value of a spec. Versions of the API are no use for this, since they also
// change when only the status does.
func fingerprint(spec any) string {
	text, err := json.Marshal(spec)
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// maxListed is how many names a sentence lists.
const maxListed = 8

// list joins names: "a, b and c". Of many it lists the first.
func list(names []string) string { return words.List(words.First(names, maxListed)) }

// choose returns one if n is 1, and otherwise many.
func choose(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
