package guard

import (
	"embed"
	"html/template"
	"net/http"
)

//go:embed page.html
var pageHTML string

//go:embed guard.css guard.js
var assets embed.FS

var pageTemplate = template.Must(template.New("page").Parse(pageHTML))

// page is what a browser sees before it is admitted.
type page struct {
	Title, Text string
	Link        string // text of a link to the first page; "" for none
	Form        bool   // asks for the password
	// Instance identifies this process to the page's script, and is no secret; "" for no script.
	Instance string
	Root     string // only for a browser that has just been admitted
}

func refuse(w http.ResponseWriter, status int, text string) {
	write(w, status, page{Title: "skep", Text: text, Link: "To the first page"})
}

func write(w http.ResponseWriter, status int, p page) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_ = pageTemplate.Execute(w, p) // fails only if the browser has gone
}
