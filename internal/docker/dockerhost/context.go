package dockerhost

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/skep/skep/internal/lib/durable"
)

// Context is a docker context without certificates. It is read and written without the docker command.
type Context struct {
	Name string
	// Host is empty if the context does not exist.
	Host, Description string

	configDir string
}

// contextName matches the names that the docker command accepts.
var contextName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$`)

// ReadContext returns the docker context with a name, which need not exist yet. It also fails if docker's config.json
// cannot be read, so that the first use of the context does not find that out.
func ReadContext(name string, getenv func(string) string) (*Context, error) {
	if !contextName.MatchString(name) || name == defaultContext {
		return nil, fmt.Errorf("%q cannot be the name of a docker context: use at least two letters or digits, and not %q",
			name, defaultContext)
	}
	dir, err := configDir(getenv)
	if err != nil {
		return nil, err
	}
	if _, err := readConfig(dir); err != nil {
		return nil, err
	}
	var file contextFile
	err = readJSON(contextPath(dir, name), &file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("docker context %q: %w", name, err)
	}
	return &Context{Name: name, Host: file.Endpoints["docker"].Host, Description: file.Metadata.Description, configDir: dir}, nil
}

// Save creates or replaces the context.
func (c *Context) Save() error {
	return writeJSON(contextPath(c.configDir, c.Name), map[string]any{
		"Name":      c.Name,
		"Metadata":  map[string]any{"Description": c.Description},
		"Endpoints": map[string]any{"docker": map[string]any{"Host": c.Host, "SkipTLSVerify": false}},
	})
}

func writeJSON(path string, value any) error {
	text, err := json.MarshalIndent(value, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, append(text, '\n'), 0o600)
}
