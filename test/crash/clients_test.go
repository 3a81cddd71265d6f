package crash_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Clients append to lists. Each appended word is unique, and the response is the whole list,
// so that lost and repeated changes are detected.

// request is an operation: append word, or read if it is empty.
type request struct{ list, word string }

// answer is the whole list, or unknown.
type answer struct {
	text    string
	unknown bool
}

// lists is the sequential specification of the store for porcupine.
var lists = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byList := map[string][]porcupine.Operation{}
		for _, o := range history {
			list := o.Input.(request).list
			byList[list] = append(byList[list], o)
		}
		var parts [][]porcupine.Operation
		for _, part := range byList {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		next := state.(string) + input.(request).word
		return output.(answer).text == next, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprint(input, " → ", output) },
}

// clients send operations and record the results.
type clients struct {
	swarm *swarm
	begin time.Time

	mu      sync.Mutex // guards history
	history []porcupine.Operation
}

// perList is the approximate number of operations on a list before a new one is created.
const perList = 200

func (c *clients) work(ctx context.Context, id int, random *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		c.mu.Lock()
		list := fmt.Sprintf("list%d-%d", len(c.history)/perList/4, random.IntN(4))
		c.mu.Unlock()
		if random.IntN(3) == 0 {
			c.read(ctx, id, request{list: list}, c.swarm.managers[random.IntN(len(c.swarm.managers))])
		} else {
			c.append(ctx, id, request{list: list, word: fmt.Sprintf("%d.%d ", id, n)})
		}
	}
}

func (c *clients) note(id int, r request, a answer, call time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history = append(c.history, porcupine.Operation{ClientId: id, Input: r, Output: a, Call: int64(call), Return: int64(time.Since(c.begin))})
}

// read uses any manager, also a follower.
func (c *clients) read(ctx context.Context, id int, r request, m *manager) {
	call := time.Since(c.begin)
	l := m.now.Load()
	if err := l.node.Barrier(ctx); err != nil {
		c.swarm.leader(ctx) // wait for the next leader
		return
	}
	c.note(id, r, answer{text: string(l.store.View().Configs.Get(r.list).GetSpec().GetData())}, call)
}

func (c *clients) append(ctx context.Context, id int, r request) {
	l := c.swarm.leader(ctx)
	if l == nil {
		return
	}
	call := time.Since(c.begin)
	var text string
	// The context has no timeout, to avoid unnecessary unknown outcomes: the call ends when the
	// manager does.
	err := l.store.Update(context.Background(), func(tx *store.Tx) error {
		old := tx.Configs.Get(r.list)
		text = string(old.GetSpec().GetData()) + r.word
		spec := &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: r.list}, Data: []byte(text)}
		if old == nil {
			return tx.Create(&swarmv1.Config{Id: r.list, Spec: spec})
		}
		next := store.Copy(old)
		next.Spec = spec
		return tx.Update(next)
	})
	switch {
	case err == nil:
		c.note(id, r, answer{text: text}, call)
	case errors.Is(err, store.ErrNotLeader):
		// A definite failure: the word must not appear later.
	default:
		c.note(id, r, answer{unknown: true}, call)
	}
}

// check compares the recorded history with the final state.
func (c *clients) check(t *testing.T, end *store.View) {
	acknowledged, unknown := 0, 0
	known := map[string]bool{}
	history := slices.DeleteFunc(c.history, func(o porcupine.Operation) bool {
		r, a := o.Input.(request), o.Output.(answer)
		known[r.list+r.word] = true
		there := strings.Contains(" "+final(end, r.list), " "+r.word)
		if !a.unknown {
			acknowledged++
			if r.word != "" && !there {
				t.Errorf("%s: %q was acknowledged but is missing", r.list, r.word)
			}
			return false
		}
		unknown++
		return !there // no client saw the word, otherwise it would be in the final state
	})
	for i, o := range history {
		// The outcome is now known: the word is in the list, at its position. It may have been
		// appended long after the client gave up.
		r, a := o.Input.(request), o.Output.(answer)
		if a.unknown {
			text := final(end, r.list)
			at := strings.Index(" "+text, " "+r.word)
			history[i].Output, history[i].Return = answer{text: text[:at+len(r.word)]}, int64(time.Since(c.begin))
		}
	}
	for config := range end.Configs.All() {
		seen := map[string]bool{}
		for _, word := range strings.SplitAfter(final(end, config.Id), " ") {
			switch {
			case word == "":
			case seen[word]:
				t.Errorf("%s: %q was applied twice", config.Id, word)
			case !known[config.Id+word]:
				t.Errorf("%s: %q was appended although the client got a definite failure", config.Id, word)
			}
			seen[word] = true
		}
	}
	t.Logf("%d operations with an answer, %d without", acknowledged, unknown)
	// The limit only detects a check that hangs.
	switch result, _ := porcupine.CheckOperationsVerbose(lists, history, 5*time.Minute); result {
	case porcupine.Illegal:
		t.Errorf("the history is not linearizable:\n%s", puzzle(history))
	case porcupine.Unknown:
		t.Error("timeout while checking the history")
	}
}

// puzzle returns the operations on one list around the first inconsistency.
func puzzle(history []porcupine.Operation) string {
	for _, part := range lists.Partition(history) {
		if porcupine.CheckOperations(lists, part) {
			continue
		}
		// All changes, and only the necessary reads.
		slices.SortFunc(part, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
		n := sort.Search(len(part)-1, func(n int) bool {
			some := slices.Clone(part[:n+1])
			for _, o := range part[n+1:] {
				if o.Input.(request).word != "" {
					some = append(some, o)
				}
			}
			return !porcupine.CheckOperations(lists, some)
		})
		var b strings.Builder
		for i, o := range part[max(0, n-15):min(len(part), n+10)] {
			r, a := o.Input.(request), o.Output.(answer)
			words := strings.Fields(a.text)
			fmt.Fprintf(&b, "%d: %12v to %12v, client %d: %s: append %q: %d words, the last %v\n", i-min(n, 15), time.Duration(o.Call), time.Duration(o.Return), o.ClientId, r.list, r.word, len(words), words[max(0, len(words)-4):])
		}
		return b.String()
	}
	return ""
}

func final(end *store.View, list string) string {
	return string(end.Configs.Get(list).GetSpec().GetData())
}
