package validate

import (
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/template"
)

// Data has at least 1 byte and less than these limits: it must fit into an entry of the Raft log,
// and into an agent's memory.
const (
	MaxSecretSize = 500 << 10
	MaxConfigSize = 1000 << 10
)

// Secret validates a new secret.
func Secret(spec *swarmv1.SecretSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if err := FileName(spec.GetAnnotations().GetName()); err != nil {
		return err
	}
	if driver := spec.GetDriver(); driver != nil {
		if driver.GetName() == "" {
			return invalid("secret driver must have a name")
		}
		return invalid("skep does not support secret drivers: create the secret with its data, without --driver %s",
			driver.GetName())
	}
	if size := len(spec.GetData()); size == 0 || size >= MaxSecretSize {
		return tooLarge("secret", MaxSecretSize)
	}
	return templating(spec.GetTemplating())
}

func templating(driver *swarmv1.Driver) error {
	if name := driver.GetName(); name != "" && name != template.Driver {
		return invalid("unknown template driver %q: the only one is %s", name, template.Driver)
	}
	return nil
}

// SecretUpdate validates a spec that replaces old. Missing data means unchanged data, because
// clients never get the data of a secret.
func SecretUpdate(old, spec *swarmv1.SecretSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if old.GetAnnotations().GetName() != spec.GetAnnotations().GetName() ||
		spec.GetDriver() != nil && !proto.Equal(spec.GetDriver(), old.GetDriver()) ||
		spec.GetTemplating() != nil && !proto.Equal(spec.GetTemplating(), old.GetTemplating()) {
		return onlyLabelsAndData()
	}
	if size := len(spec.GetData()); size >= MaxSecretSize {
		return tooLarge("secret", MaxSecretSize)
	}
	return nil
}

// Config validates a new config.
func Config(spec *swarmv1.ConfigSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if err := FileName(spec.GetAnnotations().GetName()); err != nil {
		return err
	}
	if size := len(spec.GetData()); size == 0 || size >= MaxConfigSize {
		return tooLarge("config", MaxConfigSize)
	}
	return templating(spec.GetTemplating())
}

// ConfigUpdate validates a spec that replaces old, like SecretUpdate.
func ConfigUpdate(old, spec *swarmv1.ConfigSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if old.GetAnnotations().GetName() != spec.GetAnnotations().GetName() ||
		spec.GetTemplating() != nil && !proto.Equal(spec.GetTemplating(), old.GetTemplating()) {
		return onlyLabelsAndData()
	}
	if size := len(spec.GetData()); size >= MaxConfigSize {
		return tooLarge("config", MaxConfigSize)
	}
	return nil
}

func onlyLabelsAndData() error { return invalid("only updates to Labels and Data are allowed") }

func tooLarge(kind string, limit int) error {
	return invalid("%s data must be larger than 0 and less than %d bytes", kind, limit)
}
