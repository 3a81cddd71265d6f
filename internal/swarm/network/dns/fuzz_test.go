package dns

import (
	"bytes"
	"testing"

	wire "github.com/miekg/dns"
)

func FuzzAnswer(f *testing.F) {
	names := fixedNames{"web": many(100), "asleep": nil}
	for _, q := range []*wire.Msg{
		question("web.", wire.TypeA),
		question("asleep.", wire.TypeAAAA).SetEdns0(1232, true),
		question("1.0.0.10.in-addr.arpa.", wire.TypePTR),
		question("example.com.", wire.TypeMX),
		new(wire.Msg).SetUpdate("web."),
	} {
		f.Add(packed(f, q))
	}
	f.Fuzz(func(t *testing.T, msg []byte) {
		reply, settled := respond(msg, names, maxResponse)
		if !settled {
			// It would go on: what is done with it there must not fail either.
			if reply = serverFailure(msg); reply == nil || questionEnd(msg) == 0 {
				t.Fatal("an invalid query would be forwarded to the next resolver")
			}
			unpacked(t, truncated(msg))
		}
		if reply == nil {
			return
		}
		if isReply(msg) || !isReply(reply) || !bytes.Equal(reply[:2], msg[:2]) || len(reply) > maxDatagram {
			t.Errorf("got %x", reply)
		}
	})
}

func FuzzUpstreamResponse(f *testing.F) {
	query := packed(f, question("example.com.", wire.TypeA))
	for _, records := range []string{"example.com. 60 IN A 192.0.2.1", "example.com. 60 IN CNAME x."} {
		rr, err := wire.NewRR(records)
		if err != nil {
			f.Fatal(err)
		}
		m := new(wire.Msg).SetReply(unpacked(f, query)).SetEdns0(1232, false)
		m.Answer = append(m.Answer, rr)
		f.Add(packed(f, m))
	}
	f.Fuzz(func(t *testing.T, reply []byte) {
		if len(reply) >= 2 {
			copy(reply, query[:2])
		}
		if !isResponseTo(reply, query) {
			return
		}
		i := &forwardedQuery{reply: reply, ttls: ttlOffsets(reply)}
		cacheTime(i.reply, i.ttls)
		if got := i.replyTo(query); len(got) != len(reply) {
			t.Errorf("got %x", got)
		}
	})
}
