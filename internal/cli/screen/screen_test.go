package screen_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/skep/skep/internal/cli/screen"
)

func tableAt(t *testing.T, s screen.Screen, text string) string {
	t.Helper()
	var out strings.Builder
	s.Writer = &out
	table := s.Table()
	fmt.Fprint(table, text)
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestTable_wrapsTextBeforeItSplitsNames(t *testing.T) {
	const rows = "NAME\tSTATE\nshop_database\tstandby of one hour ago\n"
	for width, want := range map[int]string{
		0:  "NAME            STATE\nshop_database   standby of one hour ago\n",
		39: "NAME            STATE\nshop_database   standby of one hour ago\n",
		38: "NAME           STATE\nshop_database  standby of one hour ago\n",
		25: "NAME           STATE\nshop_database  standby of\n               one hour\n               ago\n",
		18: "NAME       STATE\nshop_data  standby\nbase       of one\n           hour\n           ago\n",
	} {
		if got := tableAt(t, screen.Screen{Width: width}, rows); got != want {
			t.Errorf("%d columns:\n%s\nwant\n%s", width, got, want)
		}
	}
}

func TestTable_fitsAndLosesNoCharacter(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var rows string
		for cell := range 18 {
			for range random.IntN(4) {
				rows += strings.Repeat("é", 1+random.IntN(40)) + " "
			}
			rows += map[bool]string{false: "\t", true: "\n"}[cell%6 == 5]
		}
		got := tableAt(t, screen.Screen{Width: screen.Columns}, rows)
		for line := range strings.Lines(got) {
			if utf8.RuneCountInString(line) > screen.Columns+1 {
				t.Fatalf("too wide:\n%s", got)
			}
		}
		if strings.Count(got, "é") != strings.Count(rows, "é") {
			t.Fatalf("%q became\n%s", rows, got)
		}
	}
}

func TestTable_keepsAColourInItsCell(t *testing.T) {
	s := screen.Screen{Width: 9, Colored: true}
	const want = "\x1b[1;31mSTAYS\x1b[0m   a\n\x1b[1;31mDOWN\x1b[0m\n"
	if got := tableAt(t, s, s.Paint(screen.Red, "STAYS DOWN")+"\ta\n"); got != want {
		t.Errorf("got %q", got)
	}
}

func TestTable_alignsWideLettersByTheirColumns(t *testing.T) {
	const want = "NAME     STATE\n数据库   up\n"
	if got := tableAt(t, screen.Screen{Width: screen.Columns}, "NAME\tSTATE\n数据库\tup\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
