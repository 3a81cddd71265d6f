package placement

// ask prepares a request to be put to nodes, of which there must be some.
func (p *Policy) ask(nodes []*Node, req *Request) (*query, error) {
	if len(nodes) == 0 {
		return nil, &UnplaceableError{Summary: noNodes}
	}
	return newQuery(req)
}

func (p *Policy) admits(n *Node, q *query) bool {
	for _, f := range p.quickest {
		if !f.admits(n, q) {
			return false
		}
	}
	return true
}

func (p *Policy) candidate(n *Node, q *query) candidate {
	weight, count := p.ranker.weigh(n, q)
	return candidate{node: n, weight: weight, count: count}
}
