//go:build linux

package ui_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// chatter prints a line with HTML and a colour every 200 ms.
const chatter = `i=0; while :; do i=$((i+1)); printf 'request %s \033[32m<b>GET</b>\033[0m\n' $i; [ $((i%5)) = 0 ] && echo "trouble $i" >&2; tiny sleep 200ms; done`

// TestUI uses all that skep ui offers, on a swarm of skep. Its steps depend on each other.
func TestUI(t *testing.T) {
	c := newCluster(t, true)
	b := newBrowser(t, c.startUI(t))
	step := func(sentence string, do func(t *testing.T)) {
		if !t.Failed() {
			t.Run(sentence, do)
		}
	}

	step("deploy a stack by pasting, and mend it", func(t *testing.T) { deployStack(t, c, b) })
	c.service(t, "web", chatter, 2)
	c.service(t, "broken", "echo cannot find the database; exit 3", 1)
	step("a service whose tasks fail says why", func(t *testing.T) {
		b.press(t, "Services")
		b.wantText(t, "main", "web")
		b.press(t, "broken")
		b.wantText(t, "main", "The program ended with the error 3.")
		b.picture(t, "failing service")
		b.press(t, "Logs")
		b.wantText(t, "#log-lines", "cannot find the database")
	})
	step("see use over time, and the report of skep doctor", func(t *testing.T) { seeUsage(t, b) })
	step("scale a service", func(t *testing.T) {
		b.press(t, "Services")
		b.press(t, "web")
		b.press(t, "Scale")
		b.wantText(t, "dialog[open]", "web has 2 replicas now.")
		b.wantText(t, "dialog[open]", "There is room for more on n1 and n2.")
		b.picture(t, "scale")
		b.fill(t, "Replicas", "4")
		b.press(t, "Scale")
		b.eventually(t, "a closed dialog", "!document.querySelector('dialog[open]')")
		b.wantText(t, "main", "web.4")
	})
	step("follow and search its logs", func(t *testing.T) { followLogs(t, b) })
	step("type into a terminal", func(t *testing.T) {
		b.press(t, "Services")
		b.press(t, "web")
		b.press(t, "Terminal in web.1")
		useTerminal(t, b)
	})
	step("other ports get no cookie, and addresses without the secret path lead to the page", func(t *testing.T) {
		visitOtherPort(t, b)
	})
	step("create, edit, move and run", func(t *testing.T) { doDailyWork(t, c, b) })
	step("read a definition, mend what a node lacks, and tell old tasks from current ones", func(t *testing.T) {
		readDefinition(t, c, b)
	})
	step("drain a node", func(t *testing.T) {
		b.press(t, "Nodes")
		b.press(t, "n1")
		b.press(t, "Drain")
		b.wantText(t, "dialog[open]", "0 of 1 managers are up")
		b.wantText(t, "dialog[open]", "Accept the risks")
		b.picture(t, "risky drain")
		b.typeText(t, "\x1b")
		b.eventually(t, "a closed dialog", "!document.querySelector('dialog[open]')")
		b.press(t, "Nodes")
		b.press(t, "n2")
		b.press(t, "Drain")
		b.wantText(t, "dialog[open]", "moves to another node.")
		b.picture(t, "drain")
		b.press(t, "Drain")
		b.wantText(t, "main", "Activate")
		b.press(t, "Services")
		b.press(t, "web")
		b.eventually(t, "tasks on n1 alone", `(() => {
			const running = [...document.querySelectorAll('main tr')].map(r => r.innerText).filter(r => /running/i.test(r));
			return running.length === 4 && running.every(r => r.includes('n1'));
		})()`)
	})
	step("deploy a folder", func(t *testing.T) { deployFolder(t, b) })
}

// TestUI_dockerSwarm uses a swarm of Docker Engines, whose API reaches the containers of one machine.
func TestUI_dockerSwarm(t *testing.T) {
	c := newCluster(t, false)
	c.service(t, "web", chatter, 2)
	b := newBrowser(t, c.startUI(t))
	b.press(t, "Services")
	b.press(t, "web")
	b.wantText(t, "main", "2 of 2")
	terminalOn := func(node string) {
		link, err := evaluate[string](b, `[...document.querySelectorAll('main tr')].find(r => r.innerText.includes('`+node+`'))
			.querySelector('a[href*="/terminal/"]').getAttribute('aria-label')`)
		if err != nil {
			t.Fatal(err)
		}
		b.press(t, link)
	}
	b.eventually(t, "a terminal only on n1", `document.querySelectorAll('main tr a[href*="/terminal/"]').length === 1`)
	terminalOn("n1")
	useTerminal(t, b)
	b.press(t, "Services")
	b.press(t, "web")
	followLogs(t, b)
	b.wantText(t, "#log-lines", "on n2")
	readDefinition(t, c, b)
	editOnDocker(t, c, b)
}

// TestUI_manage shows the engines of skep manage, and what their containers reserve.
func TestUI_manage(t *testing.T) {
	c := newManager(t)
	b := newBrowser(t, c.startUI(t))
	b.wantText(t, "#totals", "2 of 2")
	_, err := c.api.ContainerCreate(t.Context(), client.ContainerCreateOptions{
		Name: "db", Config: &container.Config{Image: image, Cmd: []string{"/bin/sh"}},
		HostConfig: &container.HostConfig{Resources: container.Resources{Memory: 100 << 20}},
	})
	if err != nil {
		t.Fatal(err)
	}
	b.wantText(t, "#totals", "100MiB")
	b.picture(t, "manage overview")
	b.press(t, "Nodes")
	b.wantText(t, "#rows", "100MiB of")
	b.picture(t, "manage nodes")
	b.press(t, "n2")
	b.wantText(t, "#details", "ostype=linux")
}

func visitOtherPort(t *testing.T, b *browser) {
	t.Helper()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "<html><main>%d cookies</main>", len(r.Cookies()))
	}))
	defer other.Close()
	open := func(address, text string) {
		// As if the user typed it. chromedp.Navigate would wait for a page that its script replaces.
		if _, err := chromedp.Call(b.ctx, page.Navigate, page.NavigateParams{URL: address}); err != nil {
			t.Fatal(err)
		}
		b.wantText(t, "main", text)
	}
	home, _, _ := strings.Cut(b.link, "?")
	for _, address := range []string{b.link, home + "services"} {
		open(other.URL, "0 cookies")
		open(address, "broken")
	}
	// Both addresses were refused before the script led on.
	b.mu.Lock()
	defer b.mu.Unlock()
	b.problems = slices.DeleteFunc(b.problems, func(p string) bool {
		return strings.HasSuffix(p, b.link) || strings.HasSuffix(p, home+"services")
	})
}

func followLogs(t *testing.T, b *browser) {
	t.Helper()
	b.press(t, "Logs")
	b.wantText(t, "#log-lines", "web.1 on n")
	b.wantText(t, "#log-lines", "<b>GET</b>")
	b.eventually(t, "a colour", "document.querySelector('#log-lines .fg2')")
	const lines = "document.querySelectorAll('#log-lines li').length"
	before, err := evaluate[int](b, lines)
	if err != nil {
		t.Fatal(err)
	}
	b.eventually(t, "new lines", lines+" > "+strconv.Itoa(before))
	b.fill(t, "Search", "trouble")
	b.focus(t, "Only matching lines")
	b.typeText(t, " ")
	b.eventually(t, "only lines that match", `(() => {
		const seen = [...document.querySelectorAll('#log-lines li')].filter(l => l.checkVisibility());
		return seen.length > 0 && seen.every(l => l.innerText.includes('trouble'));
	})()`)
	b.picture(t, "logs")
}

func useTerminal(t *testing.T, b *browser) {
	t.Helper()
	b.wantText(t, "#terminal-state", "Connected to sh.")
	b.typeText(t, "echo $((6*7))th\r")
	b.wantText(t, "#terminal .xterm-rows", "42th")
	b.picture(t, "terminal")
	b.do(t, chromedp.KeyEvent(kb.F6, chromedp.KeyModifiers(chromedp.ModifierShift)))
	b.eventually(t, "the focus outside of the terminal", "document.activeElement.id === 'terminal-reader'")
	b.focus(t, "Terminal input")
	b.typeText(t, "exit\r")
	b.wantText(t, "#terminal-state", "The shell has ended.")
	b.press(t, "Start a new shell")
	b.wantText(t, "#terminal-state", "Connected to sh.")
}
