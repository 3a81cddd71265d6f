package placement

import (
	"regexp"
	"strings"

	"github.com/skep/skep/internal/lib/words"
)

// Operator compares the values of a node with the value of an expression.
type Operator uint8

const (
	Equal    Operator = iota // == : a value matches
	NotEqual                 // != : no value matches
)

func (o Operator) String() string {
	if o == NotEqual {
		return "!="
	}
	return "=="
}

// Expression is a constraint or affinity: KEY==VALUE or KEY!=VALUE, with a ~ before the value if
// it is soft, which means preferred but not required. The value is a /regular expression/, a
// glob in which * matches any text, or plain text.
//
// Create expressions with [ParseExpression]. A struct literal works, too, but each call of
// [Policy.Best] then compiles its value again, and fails if the value is invalid.
type Expression struct {
	Key      string
	Operator Operator
	Value    string // without the ~
	Soft     bool   // preferred, not required
	// Tasks are containers that an affinity matches besides the Workloads of the nodes. It may be nil.
	Tasks *Tasks

	pattern *pattern // compiled Value; nil or outdated if the expression was not created by ParseExpression
}

// The shapes of standalone Swarm, with two additions: a key may be one character
// long, and a value may hold the @ that stands before an image's digest. Upper case is
// spelled out because (?i) lets in letters from outside ASCII.
var (
	// The syntax of standalone Swarm, with two additions: a key may consist of one character,
	// and a value may contain the @ before an image digest. (?i) would match letters outside
	// ASCII, so both cases are listed.
	keyShape   = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9\-_.]*$`)
	valueShape = regexp.MustCompile(`^[=!/]?~?[a-zA-Z0-9:\-_\s.*/()?+\[\]\\^$|@]+$`)
)

// ParseExpression parses an expression such as "rack==~a*" or "node!=/n[12]/". Syntax errors,
// including invalid regular expressions, are returned as an [*ExpressionError].
func ParseExpression(s string) (Expression, error) {
	e, err := splitExpression(s)
	if err != nil {
		return Expression{}, err
	}
	if e.pattern, err = compile(e.Value); err != nil {
		return Expression{}, badRegexp(e, err)
	}
	return e, nil
}

// ParseExpressions parses all of ss and stops at the first error. It returns nil if ss is empty.
func ParseExpressions(ss []string) ([]Expression, error) {
	if len(ss) == 0 {
		return nil, nil
	}
	es := make([]Expression, len(ss))
	for i, s := range ss {
		e, err := ParseExpression(s)
		if err != nil {
			return nil, err
		}
		es[i] = e
	}
	return es, nil
}

// splitExpression splits s and validates its parts. It searches for == first, so that "rack!==b"
// has an invalid key instead of being a comparison with "=b" that is always true.
func splitExpression(s string) (Expression, error) {
	e := Expression{Operator: Equal}
	key, value, ok := strings.Cut(s, Equal.String())
	if !ok {
		e.Operator = NotEqual
		key, value, ok = strings.Cut(s, NotEqual.String())
	}
	if !ok {
		return Expression{}, invalid(s, "One of operator ==, != is expected: write KEY==VALUE or KEY!=VALUE, with ~ after the operator if it is only a preference, instead of '"+words.Shorten(s, 100)+"'")
	}
	if !keyShape.MatchString(key) {
		return Expression{}, invalid(s, "Key '"+words.Shorten(key, 100)+"' is invalid: write a letter or _ first and then letters, digits, -, _ and . only, as in rack"+e.Operator.String()+"a")
	}
	if !valueShape.MatchString(value) {
		return Expression{}, invalid(s, "Value '"+words.Shorten(value, 100)+"' is invalid: write at least one character, and only letters, digits, spaces and : - _ . * / ( ) ? + [ ] \\ ^ $ | @ after the operator and its optional ~")
	}
	e.Key = key
	e.Value, e.Soft = strings.CutPrefix(value, "~")
	return e, nil
}

// String returns the expression in the syntax of [ParseExpression].
func (e Expression) String() string {
	if e.Soft {
		return e.Key + e.Operator.String() + "~" + e.Value
	}
	return e.Key + e.Operator.String() + e.Value
}

// Equal reports whether both expressions are the same.
func (e Expression) Equal(o Expression) bool {
	return e.Key == o.Key && e.Operator == o.Operator && e.Value == o.Value && e.Soft == o.Soft
}

// ready returns e with the compiled pattern of the value rewritten. It compiles the pattern only
// if necessary.
func (e Expression) ready(rewritten string) (Expression, error) {
	if e.pattern != nil && e.pattern.value == rewritten {
		return e, nil
	}
	p, err := compile(rewritten)
	if err != nil {
		return e, badRegexp(e, err)
	}
	e.pattern = p
	return e, nil
}

// ExpressionError describes a syntax error in an expression and how to correct it. Its kind is
// invalid parameter (HTTP 400).
type ExpressionError struct {
	Expression string // as written by the user
	text       string
}

func (e *ExpressionError) Error() string { return e.text }

// InvalidParameter marks the error for github.com/containerd/errdefs.
func (*ExpressionError) InvalidParameter() {}

func invalid(expression, text string) error {
	return &ExpressionError{Expression: expression, text: text}
}

func badRegexp(e Expression, err error) error {
	return invalid(e.String(), "Value '"+words.Shorten(e.Value, 100)+"' is invalid: "+words.Shorten(err.Error(), 100)+"; write a Go regular expression between the slashes, as in node==/web-[12]/")
}
