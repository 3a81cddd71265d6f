package template

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	texttemplate "text/template"
)

// functions returns the functions available in templates: join, and limited versions of Go's
// built-in functions that generate text.
func (b *Budget) functions() texttemplate.FuncMap {
	bounded := func(f func(...any) string) func(...any) (string, error) {
		return func(args ...any) (string, error) {
			return b.generate(b.printCost(args, 0), func() string { return f(args...) })
		}
	}
	return texttemplate.FuncMap{
		"call": func(...any) (string, error) { return "", errors.New("there is nothing to call") },
		"join": b.join, "printf": b.printf, "print": bounded(fmt.Sprint), "println": bounded(fmt.Sprintln),
		"html": bounded(texttemplate.HTMLEscaper), "js": bounded(texttemplate.JSEscaper),
		"urlquery": bounded(texttemplate.URLQueryEscaper),
	}
}

// generate charges an estimate before f allocates its result, and the rest afterwards.
func (b *Budget) generate(estimate cost, f func() string) (string, error) {
	if err := b.take(estimate); err != nil {
		return "", err
	}
	if estimate.bytes > maxText {
		return "", errTooLong
	}
	text := f()
	return text, b.take(cost{bytes: max(0, len(text)-estimate.bytes)})
}

func (b *Budget) join(separator string, parts ...string) (string, error) {
	size := len(separator) * len(parts)
	for _, p := range parts {
		size += len(p)
	}
	return b.generate(cost{bytes: size}, func() string { return strings.Join(parts, separator) })
}

var (
	// largeFormat matches formats that could generate long text from short arguments.
	largeFormat = regexp.MustCompile(`%[-+# 0-9.]*([\[*]|[0-9]{4})`)
	// paddedVerb matches the start of a verb. Its groups are the width and the precision.
	paddedVerb = regexp.MustCompile(`%[-+# 0]*([0-9]*)\.?([0-9]*)`)
)

func (b *Budget) printf(format string, args ...any) (string, error) {
	if err := b.take(cost{steps: strings.Count(format, "%"), bytes: len(format)}); err != nil {
		return "", err
	}
	if largeFormat.MatchString(format) {
		return "", errors.New("printf supports only widths below 1000, and no argument indexes")
	}
	padding := 0
	for _, verb := range paddedVerb.FindAllStringSubmatch(format, -1) {
		width, _ := strconv.Atoi(verb[1]) // 0 if there is none
		precision, _ := strconv.Atoi(verb[2])
		padding = max(padding, width, precision)
	}
	return b.generate(b.printCost(args, padding), func() string { return fmt.Sprintf(format, args...) })
}

// printCost estimates the cost of printing values. Padding applies to each key and value of a map.
func (b *Budget) printCost(args []any, padding int) (c cost) {
	for _, arg := range args {
		c.bytes += padding
		switch arg := arg.(type) {
		case string:
			c.bytes += len(arg)
		case Context, Service, map[string]string:
			c.steps += b.labels.steps
			c.bytes += b.labels.bytes + 2*padding*len(b.data.Service.Labels)
		}
	}
	return c
}
