//go:build linux

package reach_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"strings"
	"testing"

	"github.com/skep/skep/test/clienttest"
)

// testUI reads the page of a service through each transport. It is no row of commands, since the task makes no difference.
func testUI(t *testing.T, transports []transport, to *task) {
	for _, via := range transports {
		ui := via.client.Skep(t, "ui", "--no-browser").Start()
		link := ui.Await(`http://127\.0\.0\.1:\S+`)
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			return via.client.Lab.Dial(ctx, netip.MustParseAddrPort(address))
		}
		jar, err := cookiejar.New(nil)
		must(t, err)
		browser := &http.Client{Jar: jar, Timeout: clienttest.Timeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		admission, err := browser.Get(link)
		must(t, err)
		must(t, admission.Body.Close())
		site, _, _ := strings.Cut(link, "/?")
		_, root, _ := strings.Cut(admission.Header.Get("Refresh"), "url=")
		eventually(t, func() error {
			page, err := readPage(browser, site+root+"services/"+to.service)
			if err == nil && !strings.Contains(page, ">"+to.node.Name+"<") {
				err = fmt.Errorf("%s: the page lacks the task on %s:\n%s", via.name, to.node.Name, page)
			}
			return err
		})
		ui.Stop()
	}
}

func readPage(browser *http.Client, address string) (string, error) {
	resp, err := browser.Get(address)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}
