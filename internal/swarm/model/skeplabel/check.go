package skeplabel

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
)

// labelSet has the labels of one object.
type labelSet struct {
	on      Object
	labels  map[string]string
	service *swarmv1.ServiceSpec // set if on is OnService
}

func ofService(spec *swarmv1.ServiceSpec) labelSet {
	return labelSet{OnService, spec.GetAnnotations().GetLabels(), spec}
}

func ofContainers(spec *swarmv1.ServiceSpec) labelSet {
	return labelSet{on: OnContainer, labels: spec.GetTask().GetContainer().GetLabels()}
}

// CheckService is like Check, for the labels of a service and of its containers. old is nil for a new service.
func CheckService(old, spec *swarmv1.ServiceSpec) error {
	if err := checkReadSocket(spec); err != nil && checkReadSocket(old) == nil {
		return err
	}
	return cmp.Or(ofService(spec).checkChange(ofService(old)), ofContainers(spec).checkChange(ofContainers(old)))
}

// Check returns an error if a label has an invalid value, unless the object had this value before. Docker's
// managers and earlier releases have stored invalid values, and such an object must still accept updates.
func Check(on Object, old, labels map[string]string) error {
	return labelSet{on: on, labels: labels}.checkChange(labelSet{on: on, labels: old})
}

func (s labelSet) checkChange(old labelSet) error {
	for _, row := range table {
		err := s.check(row)
		if err == nil {
			continue
		}
		// An unchanged value can become invalid by a change to the rest of the service's spec.
		if s.labels[row.Name] != old.labels[row.Name] || old.check(row) == nil {
			return err
		}
	}
	return nil
}

// check returns an error if the set has the row's label with an invalid value.
func (s labelSet) check(row Label) error {
	text, ok := s.labels[row.Name]
	if !ok || row.On != s.on || row.SetBySkep() {
		return nil
	}
	if err := row.check(text, s.service); err != nil {
		return fmt.Errorf("label %s: %w", row.Name, err)
	}
	return nil
}

// ServiceWarnings is like Warnings, for the labels of a service and of its containers.
func ServiceWarnings(spec *swarmv1.ServiceSpec) []string {
	return slices.Concat(ofService(spec).warnings(), ofContainers(spec).warnings(), socketWarnings(spec.GetTask()))
}

// Warnings returns a sentence for each label that starts with "skep." in any letter case and is unknown,
// on the wrong kind of object, or invalid. The result is sorted.
func Warnings(on Object, labels map[string]string) []string {
	return labelSet{on: on, labels: labels}.warnings()
}

func (s labelSet) warnings() []string {
	const prefix = "skep."
	var all []string
	for name := range s.labels {
		if !strings.EqualFold(name[:min(len(name), len(prefix))], prefix) {
			continue
		}
		if warning := s.warning(name); warning != "" {
			all = append(all, warning)
		}
	}
	slices.Sort(all)
	return all
}

func (s labelSet) warning(name string) string {
	var places []string
	for _, row := range table {
		switch {
		case row.Name != name:
		case row.On != s.on && row.SetBySkep():
			return fmt.Sprintf("label %s has no effect on %s, and only skep should set it", name, s.on)
		case row.On != s.on:
			places = append(places, string(row.On))
		case s.check(row) != nil:
			return fmt.Sprintf("%v; correct or remove the label", s.check(row))
		case name == Schedule:
			return scheduleWarning(s.service)
		default:
			return ""
		}
	}
	if places != nil {
		return fmt.Sprintf("label %s has no effect on %s: it belongs on %s", name, s.on, strings.Join(places, " or "))
	}
	return fmt.Sprintf("label %q is unknown and has no effect: the nearest known name is %s", name, nearest(name))
}

// nearest returns the label for users that has the smallest edit distance to name, ignoring letter case.
func nearest(name string) string {
	var known []string
	for _, row := range table {
		if !row.SetBySkep() {
			known = append(known, row.Name)
		}
	}
	return words.Nearest(name, known)
}
