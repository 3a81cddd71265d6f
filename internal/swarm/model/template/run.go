package template

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	texttemplate "text/template"
	"text/template/parse"
)

const (
	// maxText is the maximum size of a template's output in bytes: about twice the maximum size of
	// a config.
	maxText = 2 << 20
	// spend is the name of a function that compile inserts at the start of each template and loop
	// body, to charge for its cost.
	spend = "_spend"
)

var errTooLong = fmt.Errorf("%w: one text may have %d MiB", ErrTooExpensive, maxText>>20)

// Fill returns the value of a template.
func (b *Budget) Fill(text string) (string, error) {
	filled, err := b.run("template", text, nil)
	return string(filled), err
}

// run executes a template and returns its output.
func (b *Budget) run(name, text string, more texttemplate.FuncMap) ([]byte, error) {
	t, err := b.compile(name, text, more)
	if err != nil {
		return nil, err
	}
	out := output{budget: b}
	if err := t.Execute(&out, b.data); err != nil {
		return nil, cmp.Or(b.take(cost{bytes: len(err.Error())}), err) // an error can print values
	}
	return out.text, nil
}

type output struct {
	text   []byte
	budget *Budget
}

func (o *output) Write(p []byte) (int, error) {
	if err := o.budget.take(cost{bytes: len(p)}); err != nil {
		return 0, err
	}
	if len(o.text)+len(p) > maxText {
		return 0, errTooLong
	}
	o.text = append(o.text, p...)
	return len(p), nil
}

// compile parses a template, checks that its fields exist, and inserts cost accounting into it
// and its loops.
func (b *Budget) compile(name, text string, more texttemplate.FuncMap) (*texttemplate.Template, error) {
	// The parser cannot be interrupted, and its time grows with the square of the number of variables.
	steps := compileSteps + strings.Count(text, "{{") + strings.Count(text, "$")
	if err := b.take(cost{steps: steps, bytes: len(text)}); err != nil {
		return nil, err
	}
	t, err := texttemplate.New(name).Option("missingkey=error").Funcs(b.functions()).Funcs(more).Parse(text)
	if err != nil {
		return nil, err
	}
	// After parsing, so that the text cannot call it.
	t.Funcs(texttemplate.FuncMap{spend: func(n int) (string, error) { return "", b.take(cost{steps: n}) }})
	for _, part := range t.Templates() {
		if part.Tree == nil || part.Root == nil {
			continue
		}
		r := checker{labelSteps: b.labels.steps}
		nodes := r.list(part.Root, part.Name() == name)
		if r.err != nil {
			return nil, r.err
		}
		part.Root.Nodes = append([]parse.Node{costNode(nodes)}, part.Root.Nodes...)
	}
	return t, nil
}

// costNode returns the parsed form of {{_spend COST}}.
func costNode(nodes int) parse.Node {
	text := fmt.Sprintf("{{%s %d}}", spend, nodes+bodySteps)
	trees, err := parse.Parse("toll", text, "", "", map[string]any{spend: true})
	if err != nil {
		panic(err) // the text is constant except for a number
	}
	return trees["toll"].Root.Nodes[0]
}

// checker checks a parsed template, and inserts cost accounting into its loops. Its methods
// return the number of steps.
type checker struct {
	labelSteps int // a loop may sort the labels before its first round
	err        error
}

// list checks a list of nodes. atContext says whether the dot is the Context there.
func (r *checker) list(l *parse.ListNode, atContext bool) int {
	if l == nil {
		return 0
	}
	n := 1
	for _, node := range l.Nodes {
		n += r.node(node, atContext)
	}
	return n
}

func (r *checker) node(node parse.Node, atContext bool) int {
	switch node := node.(type) {
	case *parse.ActionNode:
		return 1 + r.pipe(node.Pipe, atContext)
	case *parse.IfNode:
		return r.pipe(node.Pipe, atContext) + r.list(node.List, atContext) + r.list(node.ElseList, atContext)
	case *parse.WithNode:
		return r.pipe(node.Pipe, atContext) + r.list(node.List, false) + r.list(node.ElseList, atContext)
	case *parse.RangeNode:
		round := r.list(node.List, false)
		node.List.Nodes = append([]parse.Node{costNode(round)}, node.List.Nodes...)
		return nestingSteps + r.labelSteps + r.pipe(node.Pipe, atContext) + r.list(node.ElseList, atContext)
	case *parse.TemplateNode:
		return nestingSteps + r.pipe(node.Pipe, atContext)
	case *parse.PipeNode:
		return r.pipe(node, atContext)
	case *parse.ChainNode:
		return 1 + r.node(node.Node, atContext)
	case *parse.FieldNode:
		if atContext {
			r.field(node.Ident)
		}
	case *parse.VariableNode:
		if node.Ident[0] == "$" && atContext {
			r.field(node.Ident[1:])
		}
	}
	return 1
}

func (r *checker) pipe(p *parse.PipeNode, atContext bool) int {
	if p == nil {
		return 0
	}
	n := 1
	for _, c := range p.Cmds {
		for _, arg := range c.Args {
			n += r.node(arg, atContext)
		}
	}
	return n
}

// field checks that a field of Context exists. The first error is kept.
func (r *checker) field(path []string) {
	at := reflect.TypeFor[Context]()
	for i, name := range path {
		switch at.Kind() {
		case reflect.Struct:
			f, ok := at.FieldByName(name)
			if ok {
				at = f.Type
				continue
			}
		case reflect.Map:
			at = at.Elem()
			continue
		}
		if r.err == nil {
			r.err = fmt.Errorf("there is no .%s, but .Service.ID, .Service.Name, .Service.Labels, .Node.ID, .Node.Hostname, .Node.Platform, .Task.ID, .Task.Name and .Task.Slot",
				strings.Join(path[:i+1], "."))
		}
		return
	}
}
