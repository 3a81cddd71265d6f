package actions

import (
	_ "embed"
	"html/template"
	"net/http"
	"regexp"
	"strings"
)

//go:embed dialog.html
var dialogText string

// dialog is a plan as a page shows it.
type dialog struct {
	*plan
	Problem string   // why it was not done
	Risks   []string // of what the user has entered; the form must be sent again
	Done    bool     // with warnings, which are the plan's effects
	Root    string   // the path before Back and Action
	Back    string
	Action  string // address of the form, which may be shown on any page
}

// Accepted returns the value with which a form shows that the user has seen the risks.
func (d dialog) Accepted() string { return fingerprint(d.Risks) }

// write renders a dialog as a page.
func (h *handler) write(w http.ResponseWriter, r *http.Request, status int, d dialog) {
	d.Root, d.Action = h.root, r.URL.RequestURI()
	page, err := template.New("dialog").Parse(dialogText)
	var text strings.Builder
	if err == nil {
		err = page.Execute(&text, d)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	h.layout(&statusWriter{ResponseWriter: w, status: status}, r, d.Title, template.HTML(text.String())) // the output of a template
}

// fail writes why there is no plan.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	refused := &plan{Title: "This cannot be done", Refused: sentenceOf(err)}
	h.write(w, r, statusOf(err), dialog{plan: refused, Back: localPath(r.PostForm.Get("back"), "/")})
}

// wrapping matches what the client and the manager put around the sentence of an error.
var wrapping = regexp.MustCompile(`Error response from daemon: |rpc error: code = \w+ desc = |: invalid argument$`)

func sentenceOf(err error) string { return wrapping.ReplaceAllString(err.Error(), "") }

// statusWriter sends another status than 200 OK with a page of the layout.
type statusWriter struct {
	http.ResponseWriter
	status int
	sent   bool
}

func (w *statusWriter) WriteHeader(status int) {
	if status == http.StatusOK {
		status = w.status
	}
	w.sent = true
	w.ResponseWriter.WriteHeader(status)
}

func (w *statusWriter) Write(b []byte) (int, error) {
	if !w.sent {
		w.WriteHeader(w.status)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController the real writer.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
