package network

import (
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestCheckKernel_namesTheMissingFeature(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	features := kernelFeatures()
	must(t, checkKernel(features))
	features = append(features, kernelFeature{"flying carpets", addLink(&netlink.GenericLink{LinkType: "carpet"})})
	if err := checkKernel(features); err == nil || !strings.Contains(err.Error(), "the kernel lacks flying carpets") {
		t.Errorf("got error %v, want the name of the missing feature", err)
	}
}
