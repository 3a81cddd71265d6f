package swarmcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/volumetext"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func newVolumeExportCommand() *cobra.Command {
	var api command.APIFlags
	var output string
	cmd := &cobra.Command{
		Use:   "export [flags] NAME...",
		Short: "Write a consistent copy of a volume as a tar archive",
		Long: `Write a consistent copy of a volume as a tar archive.

Its service keeps running, and is frozen for a moment. The archive has what a power cut at
that moment would have left. Several volumes of one node are copied at the same moment,
each into a directory of its name. NAME may be the path of a directory that has a home.

If the export breaks off, the exit status is 1, and an existing --output stays as it was.

` + command.APIHelp,
		Example: `  skep volume export -o shop_data.tar shop_data
  skep volume export shop_data shop_wal | gzip >shop.tar.gz`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			manager, err := connectVolumes(&api)
			if err != nil {
				return err
			}
			export := func(out io.Writer) error { return manager.export(cmd.Context(), names, out, cmd.ErrOrStderr()) }
			switch {
			case output != "" && output != "-":
				return replaceFile(output, export)
			case volumetext.IsTerminal(cmd.OutOrStdout()):
				return errors.New("the archive would go to the terminal: redirect it, or use --output")
			}
			return export(cmd.OutOrStdout())
		},
	}
	api.Add(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "", "write to this `file` instead of the standard output")
	return cmd
}

// replaceFile creates or replaces a private file, once write has succeeded and the data is on disk.
func replaceFile(path string, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: name one, or redirect the standard output", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".partial")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := cmp.Or(write(f), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func (c volumeClient) export(ctx context.Context, names []string, out, messages io.Writer) error {
	route, err := volumeRoute(names[0], volumestatus.ExportSuffix)
	if err != nil {
		return err
	}
	progress := volumetext.NewProgress(messages)
	defer progress.ClearBar()
	progress.ShowWait("Taking a snapshot")
	resp, err := c.Open(ctx, http.MethodPost, route, url.Values{"with": names[1:]}, http.NoBody)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var export volumestatus.Export
	if err := json.Unmarshal([]byte(resp.Header.Get(volumestatus.ExportHeader)), &export); err != nil {
		return fmt.Errorf("decode the manager's response: %w", err)
	}
	size, err := io.Copy(out, progress.Reader(resp.Body, export.Size))
	if err != nil {
		return fmt.Errorf("the export from %s has broken off, and the archive is incomplete: %w; "+
			"if that happens again, the log of skep on that node has the cause", export.Node, err)
	}
	progress.Printf("Exported %s from %s: %s. Writers were frozen for %s.", strings.Join(names, ", "), export.Node,
		volumetext.Size(size), export.Frozen.Round(time.Millisecond))
	if export.Omitted > 0 {
		progress.Printf("Warning: its services write to other volumes too. If the data belongs together, " +
			"name them all in one export.")
	}
	return nil
}

func newVolumeImportCommand() *cobra.Command {
	var api command.APIFlags
	var input, node string
	cmd := &cobra.Command{
		Use:   "import [flags] NAME",
		Short: "Replace the data of a volume by a tar archive",
		Long: `Replace the data of a volume by a tar archive.

The archive is an export, or any tar or tar.gz file. It is imported whole or not at all,
and the former data stays as an older copy. No container may use the volume meanwhile.
Tasks that wait for the volume then start.

The data goes to the volume's home. If that is down, or there is none, skep chooses a node.
NAME may be the path of a directory, which must be empty or missing on that node.

` + command.APIHelp,
		Example: `  skep volume import -i shop_data.tar shop_data
  restic dump latest shop_data.tar | skep volume import shop_data`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := connectVolumes(&api)
			if err != nil {
				return err
			}
			in := cmd.InOrStdin()
			if input != "" && input != "-" {
				f, err := os.Open(input)
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			if volumetext.IsTerminal(in) {
				return errors.New("the archive would come from the terminal: redirect it, or use --input")
			}
			return manager.importTar(cmd.Context(), args[0], node, in, cmd.OutOrStdout())
		},
	}
	api.Add(cmd.Flags())
	cmd.Flags().StringVarP(&input, "input", "i", "", "read this `file` instead of the standard input")
	cmd.Flags().StringVar(&node, "node", "", "the hostname or ID of the `node` that becomes the home")
	return cmd
}

func (c volumeClient) importTar(ctx context.Context, name, node string, in io.Reader, out io.Writer) error {
	route, err := volumeRoute(name, volumestatus.ImportSuffix)
	if err != nil {
		return err
	}
	var size int64
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
		}
	}
	progress := volumetext.NewProgress(out)
	defer progress.ClearBar()
	var result volumestatus.Imported
	if err := c.Exchange(ctx, http.MethodPut, route, url.Values{"node": {node}}, progress.Reader(in, size), &result); err != nil {
		return err
	}
	progress.Printf("Imported %s on %s.", name, result.Node)
	if result.New && result.Older == "" {
		progress.Printf("The volume is new: no service has had data under this name.")
	}
	if result.Older != "" {
		progress.Printf("The former data stays there as the volume %s.", result.Older)
	}
	if result.FormerHome != "" {
		progress.Printf("Any data on %s is now an older copy.", result.FormerHome)
	}
	return nil
}

func newVolumeFailoverCommand() *cobra.Command {
	var api command.APIFlags
	cmd := &cobra.Command{
		Use:   "failover [flags] NAME",
		Short: "Continue from the standby of a volume",
		Long: `Continue from the standby of a volume.

Use it if the home of the data is lost. The standby that the label skep.standby has kept
becomes the current copy, for all volumes of the replica, and the replica starts there.
It lacks what was written after its time, which skep volume ls shows. If the old home
returns, its data is an older copy. The command is refused while the home has the data.

` + command.APIHelp,
		Example: `  skep volume failover shop_data`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			route, nameErr := volumeRoute(args[0], volumestatus.FailoverSuffix)
			manager, err := connectVolumes(&api)
			if err := cmp.Or(nameErr, err); err != nil {
				return err
			}
			var used volumestatus.Standby
			if err := manager.Request(cmd.Context(), http.MethodPost, route, nil, &used); err != nil {
				return err
			}
			volumetext.NewProgress(cmd.OutOrStdout()).Printf("%s is now the home of %s, with the data of %s.",
				used.Node, strings.Join(used.Volumes, ", "), used.TimeText())
			return nil
		},
	}
	api.Add(cmd.Flags())
	return cmd
}
