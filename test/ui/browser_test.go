//go:build linux

package ui_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/skep/skep/internal/lab/labtest"
)

// screenshotsVar is an environment variable with a directory. Tests store pictures of pages there, in
// light and dark, for wide and for narrow screens.
const screenshotsVar = "SKEP_TEST_SCREENSHOTS"

// browserTimeout is how long a test may use its browser. chromedp has no time limits of its own.
const browserTimeout = 3 * waitTimeout

// browser is a window of Chromium, which a test uses without a mouse.
type browser struct {
	ctx  context.Context // it is the handle of chromedp
	link string          // of the first page, with its token

	mu       sync.Mutex
	problems []string // what the browser has complained about
}

// chromium returns the path of the browser. Without one, the test is skipped; with SKEP_TEST_STRICT=1 it fails,
// since scripts/setup.sh installs it.
func chromium(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	const problem = "there is no Chromium in PATH: run scripts/setup.sh tests"
	if os.Getenv("SKEP_TEST_STRICT") == "1" {
		t.Fatal(problem)
	}
	t.Skip(problem)
	return ""
}

// newBrowser opens a link.
func newBrowser(t *testing.T, link string) *browser {
	t.Helper()
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(chromium(t)), chromedp.UserDataDir(t.TempDir()), chromedp.Flag("headless", "new"), chromedp.DisableGPU,
		chromedp.NoFirstRun, chromedp.NoDefaultBrowserCheck,
		chromedp.Env("TMPDIR=" + t.TempDir()), // Chromium leaves files there
	}
	for _, flag := range []string{"disable-quic", "disable-background-networking", "disable-component-update", "disable-sync"} {
		options = append(options, chromedp.Flag(flag, true))
	}
	if os.Geteuid() == 0 { // Chromium has no sandbox for root
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := context.WithTimeout(context.Background(), browserTimeout)
	t.Cleanup(cancel)
	ctx, stop := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(stop)
	ctx, closeWindow := chromedp.NewContext(ctx)
	t.Cleanup(closeWindow)
	b := &browser{ctx: ctx, link: link}
	b.do(t, chromedp.EmulateViewport(1400, 900))
	if err := chromedp.Listen(ctx, b.listen); err != nil {
		t.Fatal(err)
	}
	if _, err := chromedp.Call(ctx, log.Enable, cdp.Empty{}); err != nil {
		t.Fatal(err)
	}
	b.do(t, chromedp.Navigate(link))
	t.Cleanup(func() {
		if t.Failed() {
			address, _ := evaluate[string](b, "location.pathname")
			text, _ := evaluate[string](b, "document.body.innerText")
			t.Logf("the browser shows %s:\n%s", address, text)
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, p := range b.problems {
			t.Errorf("the browser complains: %s", p)
		}
	})
	return b
}

// listen notes errors, such as scripts that fail and content that the pages' policy forbids.
func (b *browser) listen(event any) {
	e, ok := event.(*log.EventEntryAdded)
	// Chromium asks for an icon of answers that are no pages.
	if ok && e.Entry.Level == log.EntryLevelError && !strings.HasSuffix(e.Entry.URL, "/favicon.ico") {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.problems = append(b.problems, e.Entry.Text+" "+e.Entry.URL)
	}
}

func (b *browser) do(t *testing.T, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		t.Fatal(err)
	}
}

func evaluate[T any](b *browser, script string) (T, error) {
	return chromedp.Run(b.ctx, chromedp.Evaluate[T](script))
}

// eventually waits until the page has loaded and a script returns true. Controls are visible before the
// page's own scripts have run, but a link to a dialog would then open a page.
func (b *browser) eventually(t *testing.T, what, script string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		ok, err := evaluate[bool](b, "document.readyState === 'complete' && !!("+script+")")
		if err == nil && !ok {
			err = errors.New("the page does not have " + what)
		}
		return err
	})
}

// wantText waits until an element has a text.
func (b *browser) wantText(t *testing.T, selector, text string) {
	t.Helper()
	b.eventually(t, fmt.Sprintf("%q in %s", text, selector),
		fmt.Sprintf("[...document.querySelectorAll(%s)].some(e => e.innerText.includes(%s))", quote(selector), quote(text)))
}

// quote returns text as JavaScript.
func quote(text string) string {
	quoted, _ := json.Marshal(text)
	return string(quoted)
}

// focus moves to the link, button or field with this name, as a screen reader reads it. While a dialog is
// open, nothing else can be reached.
func (b *browser) focus(t *testing.T, name string) {
	t.Helper()
	b.eventually(t, "a control "+name, fmt.Sprintf(`(() => {
		const all = (document.querySelector('dialog[open]') || document).querySelectorAll('a, button, input, textarea');
		const names = e => [e.getAttribute('aria-label') || e.innerText, ...[...(e.labels || [])].map(l => l.innerText)];
		const found = [...all].find(e => e.checkVisibility() && names(e).some(n => n.trim() === %s));
		found?.focus();
		return found && document.activeElement === found;
	})()`, quote(name)))
}

// press presses Enter on a link or button. After a link to another page it waits for that page, so that
// the next step does not find a control of the same name on the old one.
func (b *browser) press(t *testing.T, name string) {
	t.Helper()
	b.focus(t, name)
	leaves, err := evaluate[bool](b, "window.leaving = document.activeElement.matches('a:not([data-dialog], [data-close])')")
	if err != nil {
		t.Fatal(err)
	}
	b.typeText(t, "\r")
	if leaves {
		b.eventually(t, "the target of the link "+name, "!window.leaving")
	}
}

// fill replaces the text of a field.
func (b *browser) fill(t *testing.T, name, text string) {
	t.Helper()
	b.focus(t, name)
	if _, err := evaluate[any](b, "document.activeElement.select()"); err != nil {
		t.Fatal(err)
	}
	b.typeText(t, text)
}

// typeText presses keys as a keyboard does: a page that handles a key prevents its character.
func (b *browser) typeText(t *testing.T, text string) {
	t.Helper()
	for _, r := range text {
		events := kb.Encode(r)
		down, up := *events[0], *events[len(events)-1]
		if len(events) == 3 {
			down.Text = events[1].Text
		}
		down.Type = input.DispatchKeyEventTypeKeyDown
		for _, e := range []input.DispatchKeyEventParams{down, up} {
			if _, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, e); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// picture stores pictures of the page if the user wants them.
func (b *browser) picture(t *testing.T, name string) {
	t.Helper()
	dir := os.Getenv(screenshotsVar)
	if dir == "" {
		return
	}
	for _, width := range []int64{400, 1400} {
		for _, scheme := range []string{"dark", "light"} {
			media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
			if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
				t.Fatal(err)
			}
			b.do(t, chromedp.EmulateViewport(width, 900))
			image, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d-%s.png", strings.ReplaceAll(name, " ", "-"), width, scheme)), image, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}
