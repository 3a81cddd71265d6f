//go:build linux

package ui_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

const blogFile = `services:
  web:
    image: shell:$TAG
    stop_grace_period: 1s
    entrypoint: [/site/start]
    env_file: web.env
    secrets: [word]
    labels: {traefik.enable: "true"}
    volumes: [./site:/site:ro, ../data:/data, /var/run/docker.sock:/var/run/docker.sock]
secrets: {word: {file: word}}
`

// deployFolder deploys the folder of a project. Its task prints a word from each kind of file.
func deployFolder(t *testing.T, b *browser) {
	t.Helper()
	dir := composetest.Write(t, map[string]string{
		"compose.yaml": "name: blog\ninclude: [web/web.yaml]", ".env": "TAG=1", "web/web.yaml": blogFile,
		"web/web.env": "A=one", "web/word": "two\n", "data/row": "thr\u00e9e\n",
		"web/site/start": "#!/bin/sh\nread B </run/secrets/word; read C </data/row; echo $A $B $C; tiny sleep 1h",
		".git/pack":      strings.Repeat("x", composefile.MaxFolderSize),
	})
	b.press(t, "Stacks")
	b.press(t, "Deploy a stack")
	b.eventually(t, "the page's script", "document.readyState === 'complete'")
	b.do(t, chromedp.SetUploadFiles("#folder", []string{dir}))
	b.eventually(t, "a folder that is read", "document.querySelector('[name=folder]').value !== ''")
	b.press(t, "Show the plan")
	b.wantText(t, "#plan-data", "./data")
	b.wantText(t, "#plan .notice", "Docker socket")
	b.picture(t, "plan of a folder")
	b.press(t, "Apply this plan")
	b.wantText(t, "#outcome", "deployed")
	b.press(t, "blog_web")
	b.press(t, "Logs")
	b.wantText(t, "#log-lines", "one two thr\u00e9e")
}
