package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/template"
)

// payload is a secret or a config of a task.
type payload struct {
	target   *swarmv1.FileTarget
	folder   string // for targets with a relative path
	secret   bool
	data     []byte
	template bool
}

// taskFiles returns the files of a task's secrets and configs, with their templates expanded.
func (w *worker) taskFiles(t *swarmv1.Task) ([]executor.File, error) {
	secrets, configs, err := w.payloads(t)
	if err != nil {
		return nil, err
	}
	quotes := template.Files{Secret: byTarget(secrets), Config: byTarget(configs)}
	budget := template.PayloadBudget(template.NewContext(t, w.description()))
	var files []executor.File
	for _, p := range append(secrets, configs...) {
		if p.template {
			if p.data, err = budget.ExpandPayload(t, quotes, p.data); err != nil {
				if p.secret { // template errors quote the template, and task statuses are not secret
					err = errors.New("the error is hidden because it may quote the secret: try the template as a config, without its secret parts")
				}
				return nil, fmt.Errorf("expand the template of %s: %w", p.target.GetName(), err)
			}
		}
		name := p.target.GetName()
		if !path.IsAbs(name) {
			name = path.Join(p.folder, name)
		}
		files = append(files, executor.File{
			Path: name, UID: p.target.GetUid(), GID: p.target.GetGid(), Mode: fs.FileMode(p.target.GetMode()).Perm(), Data: p.data,
		})
	}
	return files, nil
}

func byTarget(all []payload) func(string) ([]byte, bool) {
	return func(target string) ([]byte, bool) {
		for _, p := range all {
			if p.target.GetName() == target {
				return p.data, true
			}
		}
		return nil, false
	}
}

// payloads returns the secrets and configs that a task refers to. References without a file
// target are skipped.
func (w *worker) payloads(t *swarmv1.Task) (secrets, configs []payload, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := t.GetSpec().GetContainer()
	for _, r := range c.GetSecrets() {
		if r.GetFile() == nil {
			continue
		}
		s := w.secrets[r.GetSecretId()]
		if s == nil { // a secret that a driver generated for this task only
			s = w.secrets[r.GetSecretId()+"."+t.GetId()]
		}
		// Only a secret with a driver is stored without data. Docker's managers send it anyway.
		if len(s.GetSpec().GetData()) == 0 {
			return nil, nil, fmt.Errorf("this node has not received the secret %s: check that it still exists and "+
				"has no driver; skep does not support secret drivers", r.GetSecretName())
		}
		secrets = append(secrets, payload{r.GetFile(), "/run/secrets", true, s.GetSpec().GetData(), isTemplate(s.GetSpec().GetTemplating())})
	}
	for _, r := range c.GetConfigs() {
		if r.GetFile() == nil {
			continue
		}
		s := w.configs[r.GetConfigId()]
		if s == nil {
			return nil, nil, fmt.Errorf("this node has not received the config %s: check that it still exists", r.GetConfigName())
		}
		configs = append(configs, payload{r.GetFile(), "/", false, s.GetSpec().GetData(), isTemplate(s.GetSpec().GetTemplating())})
	}
	return secrets, configs, nil
}

func isTemplate(d *swarmv1.Driver) bool { return d.GetName() == template.Driver }
