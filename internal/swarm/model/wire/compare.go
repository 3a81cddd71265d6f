package wire

// ImageCheckPath is the route that returns an [ImageCheck]. Its parameters are name, and service once for each service to
// compare. With local=1, no registry is asked.
const ImageCheckPath = "/skep/service-image"

// ImageCheck says which image a name would mean in an update.
type ImageCheck struct {
	// Found is false if neither the registry nor the swarm has the image.
	Found bool
	// Digest is the registry's. It is empty for an image that was built or loaded in the swarm.
	Digest string `json:",omitempty"`
	// Error says why the registry has not answered.
	Error string `json:",omitempty"`
	// Outdated has the IDs of the services that run another image.
	Outdated []string `json:",omitempty"`
}

// KeepImageParameter is a parameter of a service's update. If it is 1, an unchanged name is not resolved again.
const KeepImageParameter = "keepImage"

// Comparison is the response to POST /secrets/{id}/compare.
type Comparison struct{ Same bool }
