package pages

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/deployments"
	"github.com/skep/skep/internal/ui/model"
)

// maxDeployForm is the limit of the form, in bytes. It has room for both texts, both files, and a folder in Base64.
const maxDeployForm = 5*composefile.MaxPastedSize + composefile.MaxFolderSize*3/2

// maxRefusals is how many reasons the form lists.
const maxRefusals = 50

// deployForm is the page that deploys a pasted Compose file.
type deployForm struct {
	deployments.Request
	Stacks   []string // that the user may deploy; none for all
	Uploaded string   // the folder as JSON, which the browser sends again with each request
	IsReused bool     // it has the Compose file of an earlier deployment
	proposal
}

// proposal is a plan that waits for the user's approval, or the reasons why there is none.
type proposal struct {
	Refusals []string
	Prepared *deployments.Prepared // nil if there is no plan
	Outdated bool                  // the user has applied another plan
}

// FolderMiB and FolderEntries return the limits of a folder.
func (*deployForm) FolderMiB() int     { return composefile.MaxFolderSize >> 20 }
func (*deployForm) FolderEntries() int { return composefile.MaxFolderEntries }

// Steps returns the text of the plan, without the parts that the page shows apart.
func (p *proposal) Steps() string {
	steps := *p.Prepared.Plan
	steps.Volumes, steps.Warnings, steps.Notes = nil, nil, nil
	return steps.String()
}

// refuseDeploying returns why the user cannot deploy, or "".
func (h *handler) refuseDeploying(v *model.View) string {
	switch {
	case h.options.ReadOnly || h.options.Deployments == nil:
		return "This page may only read: skep ui runs with --read-only."
	case !v.Allows(access.Deployer):
		return "The role " + string(v.User.Role) + " does not allow deploying."
	case v.Kind != model.Swarm && v.Kind != "":
		return "Stacks need a swarm, and this Docker API is no manager of one."
	}
	return ""
}

// forDeployers returns a handler that refuses users that cannot deploy.
func (h *handler) forDeployers(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if why := h.refuseDeploying(h.feed.View()); why != "" {
			h.writeDeploy(w, http.StatusForbidden, "no-deploy", why)
			return
		}
		next(w, r)
	}
}

func (h *handler) newDeployForm(stack string) *deployForm {
	form := &deployForm{}
	if user := h.feed.View().User; user != nil {
		form.Stacks = user.Stacks
	}
	if form.Name = stack; stack == "" && len(form.Stacks) == 1 {
		form.Name = form.Stacks[0]
	}
	return form
}

// showDeploy writes the form. With the parameter last, it has the Compose file of the stack's last deployment.
func (h *handler) showDeploy(w http.ResponseWriter, r *http.Request) {
	form := h.newDeployForm(r.URL.Query().Get("stack"))
	all := h.options.Deployments.List()
	last := slices.IndexFunc(all, func(d deployments.Status) bool { return d.Stack == form.Name && d.Restores == 0 })
	if last >= 0 && r.URL.Query().Has("last") {
		form.Request = all[last].Form
		form.Name = all[last].Stack
		form.IsReused = true
	}
	h.writeDeploy(w, http.StatusOK, "deploy", form)
}

// deploy shows the plan for a form. If the form has the digest of that same plan, it starts the deployment instead.
func (h *handler) deploy(w http.ResponseWriter, r *http.Request) {
	form := h.newDeployForm("")
	err := form.read(w, r)
	if err == nil {
		form.Prepared, err = h.options.Deployments.Prepare(r.Context(), form.Request)
	}
	if status := h.startIfApproved(w, r, &form.proposal, err); status != http.StatusSeeOther {
		h.writeDeploy(w, status, "deploy", form)
	}
}

// startIfApproved starts a plan if the request has its digest, and redirects to its progress. Otherwise it completes p
// and writes nothing. err is the error of planning. It returns the status of the response.
func (h *handler) startIfApproved(w http.ResponseWriter, r *http.Request, p *proposal, err error) int {
	status := http.StatusOK
	switch approved := r.PostFormValue("apply"); {
	case err != nil:
		status = http.StatusUnprocessableEntity
	case approved == "":
	case approved != p.Prepared.Digest:
		status, p.Outdated = http.StatusConflict, true
	default:
		var id string
		if id, err = h.options.Deployments.Start(p.Prepared); err == nil {
			http.Redirect(w, r, h.options.Root+"/deployments/"+id, http.StatusSeeOther)
			return http.StatusSeeOther
		}
		status = http.StatusConflict
	}
	if err != nil {
		p.Refusals = strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' })
		if more := len(p.Refusals) - maxRefusals; more > 0 {
			p.Refusals = append(p.Refusals[:maxRefusals], fmt.Sprintf("and %d more", more))
		}
	}
	return status
}

// read fills the form from a request. An uploaded file replaces the text of its field.
func (f *deployForm) read(w http.ResponseWriter, r *http.Request) error {
	r.Body = http.MaxBytesReader(w, r.Body, maxDeployForm)
	// With memory for more than the whole body, no part is written to a temporary file.
	if err := r.ParseMultipartForm(2 * maxDeployForm); err != nil {
		return fmt.Errorf("the form cannot be read; each file may have %d KiB: %w", composefile.MaxPastedSize>>10, err)
	}
	f.Name = strings.TrimSpace(r.PostForm.Get("stack"))
	f.Prune, f.Rollback = r.PostForm.Has("prune"), r.PostForm.Has("rollback")
	f.Uploaded = r.PostForm.Get("folder")
	if err := json.Unmarshal([]byte(cmp.Or(f.Uploaded, "{}")), &f.Folder); err != nil {
		return fmt.Errorf("the folder cannot be read; choose it again: %w", err)
	}
	return errors.Join(readField(r, "compose", &f.Compose), readField(r, "variables", &f.Variables))
}

func readField(r *http.Request, name string, text *string) error {
	*text = r.PostForm.Get(name)
	file, header, err := r.FormFile(name + "-file")
	if errors.Is(err, http.ErrMissingFile) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	uploaded, err := composefile.ReadText(file)
	if err != nil {
		return fmt.Errorf("%s: %w", header.Filename, err)
	}
	*text = uploaded
	return nil
}

func (h *handler) stopDeployment(w http.ResponseWriter, r *http.Request) {
	for _, d := range h.options.Deployments.List() {
		if d.ID == r.PathValue("id") {
			h.options.Deployments.Stop(d.ID)
			http.Redirect(w, r, h.options.Root+"/deployments/"+d.ID, http.StatusSeeOther)
			return
		}
	}
	h.writeDeploy(w, http.StatusNotFound, "no-deploy", "There is no such deployment.")
}

// writeDeploy writes a page that is not live, because an update would replace what the user types.
func (h *handler) writeDeploy(w http.ResponseWriter, status int, name string, data any) {
	var text strings.Builder
	if err := h.templates.ExecuteTemplate(&text, name, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	content := template.HTML(text.String()) // the output of a template
	title := "Deploy a stack"
	if name == "rollback" {
		title = "Roll a stack back"
	}
	layout{Title: title, Section: "stacks", View: h.feed.View(), Content: content}.write(w, status, h.templates)
}
