package template

import (
	"fmt"
	"strings"
	texttemplate "text/template"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Driver is the name of the templating driver for secrets and configs.
const Driver = "golang"

// Files gives the templates in payloads access to the task's secrets and configs, by their names
// in the container. Templates in those are not expanded.
type Files struct {
	Secret, Config func(target string) ([]byte, bool)
}

// ExpandPayload expands the template in the payload of a secret or config. The templates of the
// task must have been expanded.
func (b *Budget) ExpandPayload(t *swarmv1.Task, files Files, data []byte) ([]byte, error) {
	filled, err := b.run("payload", string(data), texttemplate.FuncMap{
		"secret": b.payloadFunc("secret", files.Secret),
		"config": b.payloadFunc("config", files.Config),
		// As in a shell, unset variables are empty.
		"env": func(name string) string {
			value := ""
			for _, e := range t.GetSpec().GetContainer().GetEnv() {
				if k, v, _ := strings.Cut(e, "="); k == name {
					value = v
				}
			}
			return value
		},
	})
	return filled, b.explain(err)
}

func (b *Budget) payloadFunc(kind string, find func(target string) ([]byte, bool)) func(string) (string, error) {
	return func(target string) (string, error) {
		if find != nil {
			if data, ok := find(target); ok {
				return string(data), b.take(cost{bytes: len(data)})
			}
		}
		return "", fmt.Errorf("the service has no %s with the target %q", kind, target)
	}
}
