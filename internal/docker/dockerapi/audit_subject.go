package dockerapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/lib/audit"
)

// subject is the object that a request is about. Only the parameters and fields that this file names are read:
// others may contain secrets.
type subject struct {
	effect               audit.Effect
	object, name, target string
	settings             string
	fromBody             func(*subject, bodyNames) // completes the subject; nil if the body has no names
}

// These match a method and a path. All requests that none of them matches are changes.
var (
	streamRequests     = regexp.MustCompile(`^GET /containers/.+/attach/ws$`)
	credentialRequests = regexp.MustCompile(`^(GET /swarm(/unlockkey)?|POST /auth|GET /containers/.+/(archive|export))$`)
	readRequests       = regexp.MustCompile(`^((GET|HEAD|OPTIONS) |POST /(containers|exec)/.+/(wait|resize)$|` +
		`POST /skep/(paths|snapshots/list|stacks/[^/]+/homes)$|PUT /skep/stacks/[^/]+/queue/[^/]+$)`)
)

// effectOf returns the effect of a request for a path without an API version.
func effectOf(method, path string) audit.Effect {
	switch request := method + " " + path; {
	case streamRequests.MatchString(request):
		return audit.Change
	case credentialRequests.MatchString(request):
		return audit.Credentials
	case readRequests.MatchString(request):
		return audit.Read
	}
	return audit.Change
}

func subjectOf(r *http.Request) subject {
	_, asked, _ := apiversion.CutPath(path.Clean(r.URL.Path))
	collection, name, operation := splitPath(r.Method, asked)
	s := subject{effect: effectOf(r.Method, asked), object: strings.TrimSuffix(collection, "s"), name: name}
	query := r.URL.Query()
	switch collection + " " + operation {
	case "services create", "secrets create", "configs create", "networks create", "volumes create":
		s.fromBody = func(s *subject, body bodyNames) { s.name = body.Name }
	case "networks connect", "networks disconnect":
		s.fromBody = func(s *subject, body bodyNames) { s.target = body.Container }
	case "nodes update":
		s.fromBody = func(s *subject, body bodyNames) {
			s.settings = "role=" + oneOf(body.Role, "worker", "manager") +
				" availability=" + oneOf(body.Availability, "active", "pause", "drain")
		}
	case "swarm update":
		s.fromBody = func(s *subject, body bodyNames) { s.settings = swarmSettings(r, body) }
	case "auth ":
		s.object = "registry"
		s.fromBody = func(s *subject, body bodyNames) { s.name = body.ServerAddress }
	case "containers create", "plugins create", "plugins pull":
		s.name = cmp.Or(query.Get("name"), query.Get("remote"))
	case "containers rename":
		s.target = query.Get("name")
	case "containers forward":
		s.target = query.Get("port")
	case "containers exec":
		s.object, s.name, s.target = "exec", "", name
	case "images create":
		s.name = withTag(cmp.Or(query.Get("fromImage"), query.Get("repo")), query)
	case "images push":
		s.name = withTag(name, query)
	case "images tag":
		s.target = withTag(query.Get("repo"), query)
	case "images copy":
		s.target = strings.Join(query["to"], ",")
	case "commit ":
		s.object, s.name, s.target = "image", withTag(query.Get("repo"), query), query.Get("container")
	case "build ":
		s.object, s.name = "image", strings.Join(query["t"], ",")
	case "session ", "grpc ":
		s.object = "build"
	case "skep users":
		s.object = "user"
		s.fromBody = func(s *subject, body bodyNames) {
			s.name, s.settings = body.Name, userSettings(body)
		}
	case "skep networks":
		s.object, s.name = "node", query.Get("node")
	case "skep move", "skep cancel-move", "skep use", "skep give-up", "skep files", "skep export", "skep import",
		"skep failover":
		s.object, s.name, s.target = "volume", strings.TrimPrefix(name, "volumes/"), query.Get("node")
		if strings.Contains(r.URL.Path, "/skep/volumes//") { // a directory
			s.name = "/" + s.name
		}
		s.name = strings.Join(append([]string{s.name}, query["with"]...), ",")
		if Bool(r, "replace") {
			s.settings = "replace"
		}
	}
	if volume, ok := strings.CutPrefix(name, "volume-data/"); ok && collection == "skep" {
		s.object, s.name = "volume", strings.TrimSuffix(volume, "/usage")
	}
	if user, ok := strings.CutPrefix(name, "users/"); ok && collection == "skep" {
		s.object, s.name = "user", user
	}
	if rest, ok := strings.CutPrefix(asked+"/", "/skep/notify/"); ok {
		s.object = "receiver"
		s.name, _, _ = strings.Cut(rest, "/")
	}
	if strings.HasPrefix(asked, "/skep/snapshots/") {
		s.object, s.name = "snapshot", ""
		s.fromBody = func(s *subject, body bodyNames) { s.settings = fmt.Sprintf("dryRun=%t off=%t", body.DryRun, body.Off) }
	}
	if rest, ok := strings.CutPrefix(asked, "/skep/stacks/"); ok {
		s.object = "stack"
		s.name, _, _ = strings.Cut(rest, "/")
	}
	s.object = plainName(s.object[:min(len(s.object), maxKind)])
	return s
}

// maxKind is longer than the kind of any object, in bytes. Clients can ask for paths that do not exist.
const maxKind = 16

// splitPath splits a path such as /containers/n1/web/stop. Names may contain slashes.
func splitPath(method, path string) (collection, name, operation string) {
	collection, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch {
	case method == http.MethodDelete:
		return collection, rest, ""
	case collection == "containers":
		rest = strings.TrimSuffix(rest, "/ws")
	case collection == "images", collection == "exec", collection == "plugins", collection == "swarm":
	case collection == "skep" && method == http.MethodPut:
	case method != http.MethodPost:
		return collection, strings.TrimSuffix(rest, "/logs"), ""
	}
	slash := strings.LastIndex(rest, "/")
	return collection, rest[:max(slash, 0)], rest[slash+1:]
}

// withTag returns the name of an image with the tag or digest in a query.
func withTag(image string, query url.Values) string {
	switch tag := query.Get("tag"); {
	case image == "" || tag == "":
		return image
	case strings.Contains(tag, ":"):
		return image + "@" + tag
	default:
		return image + ":" + tag
	}
}

// loginInAddress matches the user and password of an address, but not the digest of an image.
var loginInAddress = regexp.MustCompile(`[^/,@]*@([^,@]*)`)

// plainName returns a name without the login that a client may have put into it, as in user:password@registry.
func plainName(name string) string {
	return loginInAddress.ReplaceAllStringFunc(name, func(match string) string {
		_, after, _ := strings.Cut(match, "@")
		if strings.HasPrefix(after, "sha256:") || strings.HasPrefix(after, "sha512:") {
			return match
		}
		return after
	})
}

// bodyNames are the fields of request bodies that the log may have.
type bodyNames struct {
	Name, Container, ServerAddress string

	Role, Availability string
	EncryptionConfig   struct{ AutoLockManagers bool }
	CAConfig           struct{ ForceRotate uint64 }

	// The grant of a user. Networks has objects in the spec of a service, which are not decoded.
	Stacks, Networks []string
	Ports            []struct{ First, Last uint16 }
	Account          string
	Replace          bool

	DryRun, Off bool // of snapshots
}

// oneOf returns a value in lower case if it is a known one, and "" otherwise.
func oneOf(value string, known ...string) string {
	if value = strings.ToLower(value); slices.Contains(known, value) {
		return value
	}
	return ""
}

// userSettings describes the grant of a new user.
func userSettings(body bodyNames) string {
	var ports []string
	for _, p := range body.Ports {
		ports = append(ports, fmt.Sprintf("%d-%d", p.First, p.Last))
	}
	settings := "role=" + oneOf(body.Role, "viewer", "deployer", "admin")
	add := func(name string, values ...string) {
		if text := strings.Join(values, ","); text != "" {
			settings += " " + name + "=" + text
		}
	}
	add("stacks", body.Stacks...)
	add("networks", body.Networks...)
	add("ports", ports...)
	add("uid", body.Account)
	if body.Replace {
		settings += " replace"
	}
	return settings
}

// swarmSettings describes an update of the swarm. ForceRotate grows with each rotation of the root certificate.
func swarmSettings(r *http.Request, body bodyNames) string {
	settings := fmt.Sprintf("autolock=%t forceRotate=%d", body.EncryptionConfig.AutoLockManagers, body.CAConfig.ForceRotate)
	for _, flag := range []string{"rotateWorkerToken", "rotateManagerToken", "rotateManagerUnlockKey"} {
		if Bool(r, flag) {
			settings += " " + flag
		}
	}
	return settings
}

// recordedBody keeps the first maxJSON bytes that are read from a request body. A proxy may still read it when
// the request has ended.
type recordedBody struct {
	io.ReadCloser
	mu   sync.Mutex
	read []byte // guarded by mu
}

func (b *recordedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read = append(b.read, p[:min(n, maxJSON-len(b.read))]...)
	return n, err
}

// names returns the names in the body, or none if it is incomplete or invalid.
func (b *recordedBody) names() (names bodyNames) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = json.Unmarshal(b.read, &names)
	return names
}
