package actions

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"
)

// field is an input of a plan's form.
type field struct {
	Name, Label, Value, Hint string
	Type                     string // textarea, select, or the type of an input element
	Min                      string
	Checked                  bool
	Optional                 bool     // an input element may be empty; the others always may
	Half                     bool     // it shares its row with another field
	Options                  []option // of a select
	Largest                  int      // the size limit of a file, in bytes

	secret bool // its value is never sent to the browser
}

// option is a choice of a select.
type option struct{ Value, Label string }

// Rows returns the height of a textarea, in lines.
func (f field) Rows() int { return min(max(strings.Count(f.Value, "\n")+2, 5), 16) }

// Uploads reports whether the form has a field for a file.
func (p *plan) Uploads() bool {
	return slices.ContainsFunc(p.Fields, func(f field) bool { return f.Type == "file" })
}

// isOvertaken reports whether the values that a form began with have changed since.
func (p *plan) isOvertaken(form url.Values) bool { return form.Get("base") != p.Base }

// fill puts into the fields what the user has entered, for forms that are shown again. The fields of an overtaken
// form keep the present values: to send it again would undo the other change unseen.
func (p *plan) fill(form url.Values) {
	for i := range p.Fields {
		switch f := &p.Fields[i]; {
		case f.secret || f.Type == "file":
		case f.Type == "checkbox":
			f.Checked = form.Get(f.Name) != ""
		case p.isOvertaken(form):
			p.Discarded = append(p.Discarded, field{Label: f.Label, Value: form.Get(f.Name)})
		default:
			f.Value = form.Get(f.Name)
		}
	}
}

// The size limits of forms, in bytes. The large one holds the largest config, even if each byte is a line break.
const (
	maxForm      = 64 << 10
	maxLargeForm = 4 << 20
)

// fileField is the name of the only field for a file.
const fileField = "file"

// readForm sets r.PostForm. It has fileField, with the file's bytes, only if the user has chosen a file.
func readForm(w http.ResponseWriter, r *http.Request) error {
	limit := int64(maxForm)
	if slices.Contains([]string{"environment", "create", "content"}, r.PathValue("action")) {
		limit = maxLargeForm
	}
	r.Body = http.MaxBytesReader(w, r.Body, limit)
	err := r.ParseForm()
	if err == nil {
		err = readUpload(r, limit)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return invalid("the form cannot be read: it is larger than %s", units.BytesSize(float64(limit)))
	}
	if err != nil {
		return invalid("the form cannot be read: %v", err)
	}
	return nil
}

// readUpload adds the parts of a multipart form to r.PostForm.
func readUpload(r *http.Request, limit int64) error {
	// The whole body fits into the memory that is allowed here, so no secret gets into a temporary file.
	err := r.ParseMultipartForm(limit)
	if errors.Is(err, http.ErrNotMultipart) {
		return nil
	}
	if err != nil {
		return err
	}
	r.PostForm.Del(fileField)
	file, _, err := r.FormFile(fileField)
	if errors.Is(err, http.ErrMissingFile) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()
	data, err := io.ReadAll(file)
	r.PostForm.Set(fileField, string(data))
	return err
}

// textOf returns the value of a textarea. Browsers send its line breaks as CRLF.
func textOf(form url.Values, name string) string {
	return strings.ReplaceAll(form.Get(name), "\r\n", "\n")
}

// invalid returns an error about what the user has entered.
func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
