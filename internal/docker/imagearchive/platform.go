package imagearchive

import (
	"fmt"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// ParsePlatform parses OS/ARCHITECTURE[/VARIANT]. It also accepts the architectures that engines
// report, such as x86_64.
func ParsePlatform(s string) ocispec.Platform {
	os, rest, _ := strings.Cut(strings.ToLower(s), "/")
	architecture, variant, _ := strings.Cut(rest, "/")
	switch architecture {
	case "x86_64":
		architecture = "amd64"
	case "aarch64":
		architecture = "arm64"
	case "i386", "i686":
		architecture = "386"
	case "loongarch64":
		architecture = "loong64"
	case "armv5tel", "armv6l", "armv7l", "armv8l":
		architecture, variant = "arm", architecture[len("arm"):len("armvN")]
	}
	return ocispec.Platform{OS: os, Architecture: architecture, Variant: variant}
}

// Runs reports whether an image for one platform runs on another without emulation.
func Runs(image, on ocispec.Platform) bool {
	return slices.ContainsFunc(runnable(on), func(p ocispec.Platform) bool { return matches(image, p) })
}

// runnable returns the platforms whose images run on p, the best first.
func runnable(p ocispec.Platform) []ocispec.Platform {
	all := []ocispec.Platform{p}
	switch p.Architecture {
	case "amd64":
		all = append(all, ocispec.Platform{OS: p.OS, Architecture: "386"})
	case "arm64":
		all = append(all, ocispec.Platform{OS: p.OS, Architecture: "arm"})
	}
	return all
}

// matches reports whether an image is for a platform. Variants count only for 32-bit ARM, where a
// processor runs the images of older ones.
func matches(image, p ocispec.Platform) bool {
	tooNew := p.Architecture == "arm" && p.Variant != "" && image.Variant > p.Variant
	return image.OS == p.OS && image.Architecture == p.Architecture && !tooNew
}

// PlatformError is returned for an image that does not run on the wanted platform.
type PlatformError struct {
	Have ocispec.Platform // zero if the image has several
	Want ocispec.Platform
}

func (e *PlatformError) Error() string {
	if e.Have.OS == "" {
		return fmt.Sprintf("the image is not there for %s/%s", e.Want.OS, e.Want.Architecture)
	}
	return fmt.Sprintf("the image is for %s/%s, not for %s/%s", e.Have.OS, e.Have.Architecture, e.Want.OS, e.Want.Architecture)
}
