package standby

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
)

// measureRates prints pgbench's rate on each kind of disk, and with a standby on the last one.
func (o *options) measureRates(ctx context.Context) error {
	table := figures.NewTable(os.Stdout, "the database is on", "transactions a second")
	for _, row := range []struct {
		name    string
		disk    disk
		standby bool
	}{
		{name: "the machine's own file system"},
		{name: "Btrfs in a file there", disk: disk{"btrfs", false}},
		{name: "a disk with ext4", disk: disk{"ext4", true}},
		{name: "a disk with Btrfs", disk: disk{"btrfs", true}, standby: true},
	} {
		err := o.withDatabase(ctx, row.disk, func(db *database) error {
			if err := db.printRate(ctx, table, row.name); err != nil || !row.standby {
				return err
			}
			if err := db.age(ctx); err != nil {
				return err
			}
			interval := max(o.rateTime/2, time.Second)
			if err := db.checkpoint(ctx); err != nil {
				return err
			}
			if err := db.setInterval(ctx, interval); err != nil {
				return err
			}
			return db.printRate(ctx, table, fmt.Sprint("the same, aged, with a round every ", interval))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (db *database) printRate(ctx context.Context, table figures.Table, name string) error {
	out, err := db.client(ctx, "pgbench", "-n", "-c4", fmt.Sprintf("-T%.0f", db.rateTime.Seconds()))
	if err != nil {
		return err
	}
	var rate float64
	_, figure, _ := strings.Cut(out, "tps = ")
	if _, err := fmt.Sscan(figure, &rate); err != nil {
		return fmt.Errorf("find the rate in %q: %w", out, err)
	}
	table.Rowf("%s | %.0f", name, rate)
	return nil
}
