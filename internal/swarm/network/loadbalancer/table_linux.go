package loadbalancer

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

const (
	tableName = "skep"

	// A netlink message holds up to 64 KiB of elements.
	elementsPerMessage     = 1000
	elementsPerTransaction = 8000

	maxListings = 100
)

// edit holds the changes for one key. It is never split over transactions.
type edit struct{ gone, added []element }

// table is skep's nftables table of one address family in one namespace.
type table struct {
	conn      *nftables.Conn
	nft       *nftables.Table
	sets      map[string]*nftables.Set
	selectors map[string]*selectorRules // by the set whose numbers stand for jumps
	rules     map[string]int            // how many this process has added, by chain
}

// openTable creates the table if it is missing, replaces its rules by those of this process,
// and returns the elements of its sets.
func openTable(conn *nftables.Conn, family nftables.TableFamily, lay func(*table) error) (*table, []element, error) {
	t := &table{conn: conn, nft: &nftables.Table{Name: tableName, Family: family}, sets: map[string]*nftables.Set{}, selectors: map[string]*selectorRules{}}
	t.rules = map[string]int{}
	conn.AddTable(t.nft)
	if err := lay(t); err != nil {
		return nil, nil, fmt.Errorf("declare nftables table %s: %w", tableName, err)
	}
	if err := conn.Flush(); err != nil {
		return nil, nil, fmt.Errorf("create nftables table %s: %w", tableName, err)
	}
	found, err := t.read()
	if err != nil {
		return nil, nil, err
	}
	for _, e := range found {
		if w := t.selectors[e.set]; w != nil {
			w.jump(t, toNumber(e.value))
		}
	}
	if err := conn.Flush(); err != nil {
		return nil, nil, fmt.Errorf("take over nftables table %s: %w", tableName, err)
	}
	return t, found, nil
}

// addSet declares a set, or a map if there is a value type. An existing set keeps its type and
// elements, so a new layout needs a new name.
func (t *table) addSet(name string, key []nftables.SetDatatype, value ...nftables.SetDatatype) error {
	set := &nftables.Set{
		Table: t.nft,
		Name:  name,
		// The ID must only be unique within the transaction; the library's own counter is not
		// safe for concurrent use.
		ID:            uint32(len(t.sets) + 1),
		KeyType:       nftables.MustConcatSetType(key...),
		Concatenation: len(key) > 1,
	}
	if len(value) > 0 {
		set.IsMap = true
		set.DataType = nftables.MustConcatSetType(value...)
	}
	t.sets[name] = set
	return t.conn.AddSet(set, nil)
}

// addChain declares a chain and flushes it: rules are always those of this process, while
// elements are kept from an earlier one.
func (t *table) addChain(name string) *nftables.Chain {
	return t.addEmptyChain(&nftables.Chain{Name: name, Table: t.nft})
}

// addHook is addChain for a base chain, which receives packets from a netfilter hook.
func (t *table) addHook(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	return t.addEmptyChain(&nftables.Chain{
		Name: name, Table: t.nft, Type: kind, Hooknum: hook, Priority: &priority,
	})
}

func (t *table) addEmptyChain(chain *nftables.Chain) *nftables.Chain {
	t.conn.AddChain(chain)
	t.conn.FlushChain(chain)
	delete(t.rules, chain.Name)
	return chain
}

func (t *table) addRule(chain *nftables.Chain, parts ...[]expr.Any) {
	rule := &nftables.Rule{Table: t.nft, Chain: chain}
	for _, part := range parts {
		rule.Exprs = append(rule.Exprs, part...)
	}
	t.conn.AddRule(rule)
	t.rules[chain.Name]++
}

// read returns the elements of all sets.
func (t *table) read() ([]element, error) {
	var all []element
	for name, set := range t.sets {
		found, err := t.readSet(set)
		if err != nil {
			return nil, fmt.Errorf("read nftables set %s: %w", name, err)
		}
		for _, e := range found {
			value := string(e.Val)
			if w := t.selectors[name]; w != nil {
				value = number(w.size(e.Val))
			}
			all = append(all, element{name, string(e.Key), value})
		}
	}
	return all, nil
}

// readSet returns the elements of a set that no other process changes. While the kernel resizes a
// set's hash table, which it does for a while after many additions, a listing can lack elements or
// repeat them. So readSet lists until a listing has all elements that any has had.
func (t *table) readSet(set *nftables.Set) (map[string]nftables.SetElement, error) {
	all := map[string]nftables.SetElement{}
	for range maxListings {
		listed, err := t.conn.GetSetElements(set)
		if err != nil {
			return nil, err
		}
		before := len(all)
		for _, e := range listed {
			all[string(e.Key)] = e
		}
		if len(listed) == len(all) && before == len(all) {
			return all, nil
		}
	}
	return nil, errors.New("its elements keep changing")
}

// send applies the edits, in as few transactions as the socket's buffer allows.
func (t *table) send(edits []edit) error {
	for len(edits) > 0 {
		count, elements := 0, 0
		for count < len(edits) && (count == 0 || elements < elementsPerTransaction) {
			elements += len(edits[count].gone) + len(edits[count].added)
			count++
		}
		if err := t.sendOne(edits[:count]); err != nil {
			return err
		}
		edits = edits[count:]
	}
	return nil
}

func (t *table) sendOne(edits []edit) error {
	gone, added := map[string][]nftables.SetElement{}, map[string][]nftables.SetElement{}
	for _, edit := range edits {
		for _, e := range edit.gone {
			gone[e.set] = append(gone[e.set], nftables.SetElement{Key: []byte(e.key)})
		}
		for _, e := range edit.added {
			more := nftables.SetElement{Key: []byte(e.key), Val: []byte(e.value)}
			if w := t.selectors[e.set]; w != nil {
				more.VerdictData = w.jump(t, toNumber(e.value))
			}
			added[e.set] = append(added[e.set], more)
		}
	}
	// All deletions come first: a changed element is a deletion and an addition.
	if err := t.inMessages(gone, t.conn.SetDeleteElements); err != nil {
		return err
	}
	if err := t.inMessages(added, t.conn.SetAddElements); err != nil {
		return err
	}
	if err := t.conn.Flush(); err != nil {
		return fmt.Errorf("change nftables table %s: %w", tableName, err)
	}
	return nil
}

func (t *table) inMessages(all map[string][]nftables.SetElement, do func(*nftables.Set, []nftables.SetElement) error) error {
	for name, elements := range all {
		for len(elements) > 0 {
			n := min(len(elements), elementsPerMessage)
			if err := do(t.sets[name], elements[:n]); err != nil {
				return fmt.Errorf("change nftables set %s: %w", name, err)
			}
			elements = elements[n:]
		}
	}
	return nil
}
