package userapi

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
)

// execFields are the fields that users may set in a new exec.
func execFields() fields {
	return whole("Cmd", "Env", "User", "WorkingDir", "Tty", "ConsoleSize", "DetachKeys", "Detach",
		"AttachStdin", "AttachStdout", "AttachStderr", "Container") // engines ignore the last, which some SDKs send
}

// createExec sends only the allowed fields to the engine, and refuses a request in which another one is set.
func (a *API) createExec(w http.ResponseWriter, r request) error {
	id, err := a.findEnterable(r, r.name)
	if err != nil {
		return err
	}
	body, err := dockerapi.ReadJSON(r.Request)
	if err != nil {
		return err
	}
	var given map[string]json.RawMessage
	if err := json.Unmarshal(body, &given); err != nil {
		return dockerapi.Invalid("invalid JSON: %v", err)
	}
	allowed := execFields()
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if _, ok := allowed[name]; ok {
			continue
		}
		if !slices.Contains([]string{"null", "false", "0", `""`, "[]", "{}"}, string(given[name])) {
			return access.Denied("the role %s does not allow the field %s in an exec", r.user.Role, name)
		}
		delete(given, name)
	}
	if body, err = json.Marshal(given); err != nil {
		return err
	}
	out := r.to("/containers/" + id + "/exec")
	out.Body, out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	a.full.ServeHTTP(w, out)
	return nil
}

// useExec passes on the requests for an exec that the user could have created. The IDs of all execs of a container
// show in its inspect output, so the ID is no proof of that.
func (a *API) useExec(w http.ResponseWriter, r request) error {
	question := r.to("/exec/" + r.name + "/json")
	question.URL.RawQuery = ""
	ctx, cancel := r.checkContext()
	defer cancel()
	answer := a.ask(question.WithContext(ctx))
	if answer.status != http.StatusOK {
		return dockerapi.WriteRaw(w, answer.status, answer.Bytes())
	}
	var exec struct {
		ContainerID   string
		ProcessConfig struct{ Privileged bool }
	}
	if err := json.Unmarshal(answer.Bytes(), &exec); err != nil {
		return err
	}
	_, err := a.findEnterable(r, exec.ContainerID)
	switch {
	case errdefs.IsNotFound(err):
		return errdefs.ErrNotFound.WithMessage("No such exec instance: " + r.name)
	case err != nil:
		return err
	case exec.ProcessConfig.Privileged:
		return access.Denied("the role %s does not allow the field Privileged in an exec", r.user.Role)
	}
	return a.pass(w, r)
}
