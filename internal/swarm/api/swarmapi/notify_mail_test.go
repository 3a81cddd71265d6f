package swarmapi_test

import (
	"net"
	"net/http"
	"net/textproto"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/swarm/ops/notify"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// serveMail returns the address of a mail server that refuses bob@x while isGone is true.
func serveMail(t *testing.T, isGone *atomic.Bool) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { _ = listener.Close() })
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			answerMail(textproto.NewConn(conn), isGone.Load())
		}
	})
	return listener.Addr().String()
}

func answerMail(client *textproto.Conn, isGone bool) {
	defer client.Close()
	reply := "220 ready"
	for client.PrintfLine("%s", reply) == nil {
		command, err := client.ReadLine()
		reply = "250 ok"
		switch {
		case err != nil:
			return
		case command == "RCPT TO:<bob@x>" && isGone:
			reply = "550 unknown"
		case command == "DATA":
			_ = client.PrintfLine("354 go on")
			_, _ = client.ReadDotBytes()
		}
	}
}

func TestReceivers_endTheFaultOfAnAddressAsItsRemedySays(t *testing.T) {
	d := openWithSwarm(t)
	var isGone atomic.Bool
	server := serveMail(t, &isGone)
	body := func(to string) string { return `{"URL":"smtp://` + server + `?from=skep@x&to=` + to + `"}` }
	wantFaults := func(want int) {
		t.Helper()
		if all := notify.Findings(d.node.Store.View()); len(all) != want {
			t.Errorf("got %v, want %d faults", all, want)
		}
	}
	ask[string](d, "POST", receiver.Path, body("ana@x,bob@x"), http.StatusOK)

	isGone.Store(true)
	ask[any](d, "POST", receiver.Path+"/mail/test", "", http.StatusBadRequest)
	wantFaults(1)
	isGone.Store(false)
	ask[any](d, "POST", receiver.Path+"/mail/test", "", http.StatusOK)
	wantFaults(0)

	isGone.Store(true)
	ask[any](d, "POST", receiver.Path+"/mail/test", "", http.StatusBadRequest)
	ask[any](d, "POST", receiver.Path, body("eve@x,bob@x"), http.StatusBadRequest)
	ask[string](d, "POST", receiver.Path, body("ana@x"), http.StatusOK)
	wantFaults(1)
	ask[any](d, "DELETE", receiver.Path+"/mail", "", http.StatusOK)
	wantFaults(0)
}
