package template

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	texttemplate "text/template"
	"text/template/parse"
)

const (
	// maxText is the maximum size of a template's output in bytes: about twice the maximum size of
	// a config.
	maxText = 2 << 20
	// maxCost limits the total cost of one execution: one per byte of generated text, including
	// intermediate results, and nodeCost for each executed node of the template.
	maxCost  = 32 << 20
	nodeCost = 256
	// spend is the name of a function that compile inserts at the start of each template and loop
	// body, to charge for its cost.
	spend = "_spend"
)

var errTooExpensive = errors.New("it does not end, or makes too much text")

// budget is the remaining cost of an execution.
type budget int

func (b *budget) take(n int) error {
	if n > int(*b) {
		return errTooExpensive
	}
	*b -= budget(n)
	return nil
}

// run executes a template and returns its output.
func run(name, text string, see Context, more texttemplate.FuncMap) ([]byte, error) {
	left := budget(maxCost)
	t, err := compile(name, text, &left, more)
	if err != nil {
		return nil, err
	}
	out := output{left: &left}
	if err := t.Execute(&out, see); err != nil {
		return nil, simplify(err)
	}
	return out.text, nil
}

type output struct {
	text []byte
	left *budget
}

func (o *output) Write(p []byte) (int, error) {
	if len(o.text)+len(p) > maxText {
		return 0, errTooExpensive
	}
	o.text = append(o.text, p...)
	return len(p), o.left.take(len(p))
}

// compile parses a template, checks that its fields exist, and inserts cost accounting into it
// and its loops.
func compile(name, text string, left *budget, more texttemplate.FuncMap) (*texttemplate.Template, error) {
	t, err := texttemplate.New(name).Option("missingkey=error").Funcs(functions(left)).Funcs(more).Parse(text)
	if err != nil {
		return nil, simplify(err)
	}
	for _, part := range t.Templates() {
		if part.Tree == nil || part.Root == nil {
			continue
		}
		r := checker{}
		cost := r.list(part.Root, part.Name() == name)
		if r.err != nil {
			return nil, r.err
		}
		part.Root.Nodes = append([]parse.Node{costNode(cost)}, part.Root.Nodes...)
	}
	return t, nil
}

// costNode returns the parsed form of {{_spend COST}}.
func costNode(nodes int) parse.Node {
	text := fmt.Sprintf("{{%s %d}}", spend, nodes*nodeCost)
	trees, err := parse.Parse("toll", text, "", "", map[string]any{spend: true})
	if err != nil {
		panic(err) // the text is constant except for a number
	}
	return trees["toll"].Root.Nodes[0]
}

// checker checks a parsed template, and inserts cost accounting into its loops. Its methods
// return the number of nodes.
type checker struct{ err error }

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
		return r.pipe(node.Pipe, atContext) + r.list(node.ElseList, atContext)
	case *parse.TemplateNode:
		return 1 + r.pipe(node.Pipe, atContext)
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

// functions returns the functions available in templates: join, and limited versions of Go's
// built-in functions that generate text.
func functions(left *budget) texttemplate.FuncMap {
	bounded := func(f func(...any) string) func(...any) (string, error) {
		return func(args ...any) (string, error) {
			if size(args) > maxText {
				return "", errTooExpensive
			}
			s := f(args...)
			if len(s) > maxText {
				return "", errTooExpensive
			}
			return s, left.take(len(s))
		}
	}
	return texttemplate.FuncMap{
		spend:  func(n int) (string, error) { return "", left.take(n) },
		"call": func(...any) (string, error) { return "", errors.New("there is nothing to call") },
		"join": func(separator string, parts ...string) (string, error) {
			n := len(separator) * len(parts)
			for _, p := range parts {
				n += len(p)
			}
			if n > maxText {
				return "", errTooExpensive
			}
			return strings.Join(parts, separator), left.take(n)
		},
		"html": bounded(texttemplate.HTMLEscaper), "js": bounded(texttemplate.JSEscaper), "urlquery": bounded(texttemplate.URLQueryEscaper),
		"print": bounded(fmt.Sprint), "println": bounded(fmt.Sprintln),
		"printf": func(format string, args ...any) (string, error) {
			if largeFormat.MatchString(format) {
				return "", errors.New("printf supports only widths below 1000, and no argument indexes")
			}
			if strings.Count(format, "%")*1000 > maxText {
				return "", errTooExpensive
			}
			return bounded(func(args ...any) string { return fmt.Sprintf(format, args...) })(args...)
		},
	}
}

// largeFormat matches formats that could generate long text from short arguments.
var largeFormat = regexp.MustCompile(`%[-+# 0-9.]*([\[*]|[0-9]{4})`)

// size returns the total length of the string arguments, a lower bound of the output.
func size(args []any) int {
	n := 0
	for _, a := range args {
		if s, ok := a.(string); ok {
			n += len(s)
		}
	}
	return n
}

// simplify removes Go's position information from cost errors.
func simplify(err error) error {
	if errors.Is(err, errTooExpensive) {
		return errTooExpensive
	}
	return err
}
