package localvolume

import (
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/template"
)

// expander expands the templates of one spec in a slot. They share a budget, because older releases have stored specs
// without checking their cost.
type expander struct {
	serviceID string
	service   *swarmv1.Annotations
	slot      uint64
	newBudget func(template.Context) *template.Budget

	own, otherSlot, otherTask *template.Budget // nil until a template needs them
}

// variation says what the value of a template depends on.
type variation struct {
	bySlot bool
	byTask bool // the task's ID or node
}

// expand returns the value of a template, or "" if it is invalid or exceeds the budget. The agent rejects such tasks.
func (e *expander) expand(text string) (string, variation) {
	if !strings.Contains(text, "{{") {
		return text, variation{}
	}
	// Nearly all templates have only these two fields. Replacing them saves compiling the template.
	named := strings.ReplaceAll(text, "{{.Service.Name}}", e.service.GetName())
	simple := strings.ReplaceAll(named, "{{.Task.Slot}}", strconv.FormatUint(e.slot, 10))
	if !strings.Contains(simple, "{{") {
		return simple, variation{bySlot: simple != named}
	}
	if e.own == nil {
		e.own, e.otherSlot, e.otherTask = e.budget(e.slot, "a"), e.budget(e.slot+1, "a"), e.budget(e.slot, "b")
	}
	value, _ := e.own.Fill(text)
	inOtherSlot, _ := e.otherSlot.Fill(text)
	inOtherTask, _ := e.otherTask.Fill(text)
	return value, variation{bySlot: value != inOtherSlot, byTask: value != inOtherTask}
}

// budget returns a budget for a sample task, with id in all fields that depend on the task or its node.
func (e *expander) budget(slot uint64, id string) *template.Budget {
	return e.newBudget(template.Context{
		Service: template.Service{ID: e.serviceID, Name: e.service.GetName(), Labels: e.service.GetLabels()},
		Node:    template.Node{ID: id, Hostname: id, Platform: template.Platform{Architecture: id, OS: id}},
		Task:    template.Task{ID: id, Name: id, Slot: strconv.FormatUint(slot, 10)},
	})
}
