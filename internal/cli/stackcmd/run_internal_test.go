package stackcmd

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

func TestRun_splitsAnEntrypointLikeAComposeFile(t *testing.T) {
	f := runFlags{entrypoint: `notify "two words" #ops ''`}
	if err := f.completeRequest(&cobra.Command{}, nil); err != nil {
		t.Fatal(err)
	}
	if want := []string{"notify", "two words", "#ops", ""}; !slices.Equal(f.request.Entrypoint, want) {
		t.Errorf("got %q, want %q", f.request.Entrypoint, want)
	}
}
