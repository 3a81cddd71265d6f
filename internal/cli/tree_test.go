package cli_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/swarm/model/oneoff"
)

// Most tests of this file walk the tree of commands, so their rules also hold for new commands.

// eachCommand runs a subtest for each command. line is its path without "skep".
func eachCommand(t *testing.T, parent *cobra.Command, test func(t *testing.T, cmd *cobra.Command, line string)) {
	for _, cmd := range parent.Commands() {
		if line := strings.TrimPrefix(cmd.CommandPath(), "skep "); !cmd.Hidden {
			t.Run(line, func(t *testing.T) { test(t, cmd, line) })
			eachCommand(t, cmd, test)
		}
	}
}

// useManager lets all commands connect to a manager that has a body for each end of a path, and null for other paths.
func useManager(t *testing.T, bodies map[string]string) *fakeAPI {
	api := newFakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.47")
		for end, body := range bodies {
			if strings.HasSuffix(r.URL.Path, end) {
				fmt.Fprint(w, body)
				return
			}
		}
		fmt.Fprint(w, "null")
	})
	api.Start()
	t.Setenv("DOCKER_HOST", api.host())
	return api
}

const (
	shopDB       = `{"ID":"id1","Spec":{"Name":"shop_db","Labels":{"com.docker.stack.namespace":"shop"}}}`
	shopServices = `[` + shopDB + `,{"Spec":{"Name":"db"}}]`
)

func wantUsage(t *testing.T, line string) (errs string) {
	t.Helper()
	name := strings.Fields(line)[0]
	code, out, errs := skep(line)
	wantCode := cmp.Or(map[string]int{"run": oneoff.ExitFailure, "exec": oneoff.ExitFailure}[name], 1)
	if code != wantCode || out != "" || strings.Count(errs, "\nUsage: skep "+name) != 1 {
		t.Errorf("skep %s: status %d\nout: %s\nerr: %s", line, code, out, errs)
	}
	return errs
}

func TestUsage_followsEachUsageErrorAndNoOther(t *testing.T) {
	useManager(t, nil)
	eachCommand(t, cli.Command(), func(t *testing.T, cmd *cobra.Command, line string) {
		if cmd.PersistentPreRun != nil || cmd.PersistentPreRunE != nil {
			t.Error("the command replaces the root's hook, which tells usage errors from others")
		}
		wantUsage(t, line+" --bogus")
		wantUsage(t, line+" --debug=perhaps")
		for _, args := range []string{"", " a b c"} {
			if cmd.ValidateArgs(strings.Fields(args)) != nil {
				wantUsage(t, line+args)
			}
		}
	})
	for _, line := range []string{
		"run", "run --entrypoint ' db", "forward db http", "logs --since then", "deploy --json", "rollback --to 0",
		"user add ci", "volume use n1/db n1", "drain --dry-run --shutdown", "list a:1 b:1", "version -l zzz",
	} {
		wantUsage(t, line)
	}
	for _, line := range []string{"history shop", "run -p shop db", "doctor"} {
		if code, _, errs := skep(line); code == 0 || strings.Contains(errs, "Usage") {
			t.Errorf("skep %s: status %d: %s", line, code, errs)
		}
	}
}

func TestStackCommands_nameTheirStackAlike(t *testing.T) {
	api := useManager(t, map[string]string{
		"/services": shopServices, "/info": `{"Swarm":{"LocalNodeState":"active","ControlAvailable":true}}`,
		"/skep/status": `{"Nodes":[{}]}`,
	})
	const services = "\nservices: {db: {image: a}}"
	t.Chdir(composetest.Write(t, map[string]string{"compose.yaml": "name: shop" + services, "b.yaml": "name: blog" + services}))
	eachCommand(t, cli.Command(), func(t *testing.T, cmd *cobra.Command, line string) {
		if cmd.GroupID != "stack" {
			return
		}
		args := map[string]string{"run": " db", "forward": " db 0:1", "deploy": " --dry-run", "exec": " db sh", "down": " --dry-run"}[line]
		named := map[string]string{
			"--stack wiki": "stack wiki", "-p wiki": "stack wiki", "--project-name wiki --stack wiki": "stack wiki",
			"--file b.yaml": "stack blog", "--file b.yaml -p wiki": "stack wiki", "--file no.yaml -p shop": "no.yaml",
			"--stack shop -p wiki": "both shop and wiki",
		}
		if line != "logs" {
			named["-f b.yaml"] = "stack blog"
		}
		if strings.HasSuffix(cmd.Use, "[STACK]") {
			named["wiki"] = "stack wiki"
			named["-p shop wiki"] = "both shop and wiki"
		}
		for flags, want := range named {
			if _, out, errs := skep(line + " " + flags + args); !strings.Contains(out+errs, want) {
				t.Errorf("%s: got %s%s, want %q", flags, out, errs, want)
			}
		}
	})
	wantOnlyReads(t, api)
}

func wantOnlyReads(t *testing.T, api *fakeAPI) {
	t.Helper()
	for _, request := range api.received() {
		if !strings.HasPrefix(request, "GET") && !strings.HasPrefix(request, "HEAD") {
			t.Errorf("got the request %s", request)
		}
	}
}

func TestLists_printJSONEvenIfTheyAreEmpty(t *testing.T) {
	useManager(t, map[string]string{
		"/services": shopServices, "/skep/networks": `{"Networks":[{}]}`, "/snapshots/list": `{"Done":true}`,
	})
	dir := composetest.Write(t, map[string]string{"engines": ""})
	args := map[string]string{"history": "shop", "list": "file://" + dir + "/engines"}
	eachCommand(t, cli.Command(), func(t *testing.T, cmd *cobra.Command, line string) {
		isList := cmd.Name() == "ls" || strings.HasPrefix(cmd.Short, "List")
		if !isList && cmd.Name() != "doctor" {
			return
		}
		if line == "lab ls" && cmd.Flag("json") != nil {
			return // a test binary cannot open a lab
		}
		if line == "ps" {
			return // a stack has at least one service, and each has a row
		}
		_, out, errs := skep(line + " --json " + args[line])
		if !json.Valid([]byte(out)) || strings.Contains(out, "null") || isList != (out == "[]\n") {
			t.Errorf("got %s%s", out, errs)
		}
	})
}

// completions returns what a shell is offered after line. Its last word is cobra's directive: :4 for no files, :0 for
// files, and :16 for directories.
func completions(t *testing.T, line string) string {
	var out strings.Builder
	cli.Run(t.Context(), append(strings.Fields("__complete "+line), ""), cli.Streams{Out: &out, Err: io.Discard})
	return strings.Join(strings.Fields(out.String()), " ")
}

func TestCompletion_offersNames(t *testing.T) {
	api := useManager(t, map[string]string{
		"/nodes":    `[{"Description":{"Hostname":"n1"}},{"Description":{"Hostname":"a;b"}}]`,
		"/services": shopServices, "/skep/volumes": `[{"Name":"db"},{"Name":"/srv"}]`, "/skep/users": `[{"Name":"ci"}]`,
	})
	offers := map[string]string{
		"drain": "n1 ", "drain n1": "", "volume move": "db /srv ", "volume move db": "n1 ", "volume use db n1": "",
		"volume export db": "db /srv ", "volume import --node": "n1 ", "image copy --to": "n1 ", "net doctor --node": "n1 ",
		"user rm": "ci ", "run --user": "", "deploy": "shop ", "history -p": "shop ", "forward -p shop": "db ",
	}
	for line, want := range offers {
		if got := completions(t, line); got != want+":4" {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	api.Close()
	for line := range offers {
		if got := completions(t, line); got != ":4" {
			t.Errorf("%s without a manager: got %q", line, got)
		}
	}
}

func TestCompletion_offersFilesOnlyForPaths(t *testing.T) {
	useManager(t, nil)
	pathFlag := regexp.MustCompile(`(file|dir|directory|config|socket|cert|tlskey|ssh-key|put|^load|data|audit-log|from-docker|packages)$`)
	eachCommand(t, cli.Command(), func(t *testing.T, cmd *cobra.Command, line string) {
		check := func(line string, isPath bool) {
			if got := completions(t, line); strings.HasSuffix(got, ":4") == isPath {
				t.Errorf("%s: got %q", line, got)
			}
		}
		check(line, slices.Contains([]string{"backup", "restore", "lab load"}, line))
		check(line+" a", false)
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if flag.NoOptDefVal == "" {
				check(line+" --"+flag.Name, pathFlag.MatchString(flag.Name) && flag.Name != "profile")
			}
		})
	})
}

func TestDrain_withDryRunChecksAndChangesNothing(t *testing.T) {
	for _, tc := range []struct {
		status, flags string
		code          int
		want          string
	}{
		{`{"Effects":["web.1 moves"]}`, "", 0, "web.1 moves"},
		{`{"Risks":["no majority"]}`, "", 1, "no majority"},
		{`{"Risks":["no majority"]}`, "--force", 0, "no majority"},
		{`{"Immovable":["db is too large"]}`, "--force", 1, "db is too large"},
	} {
		api := useManager(t, map[string]string{"/nodes/n2": `{"ID":"id2"}`, "/skep/drain/id2": tc.status})
		if code, out, errs := skep("drain --dry-run n2 " + tc.flags); code != tc.code || !strings.Contains(out+errs, tc.want) {
			t.Errorf("%+v: status %d: %s%s", tc, code, out, errs)
		}
		wantOnlyReads(t, api)
	}
}

func TestHelp_beginsAsTheREADMEDoes(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	_, help, _ := skep("--help")
	if first, _, _ := strings.Cut(help, "."); err != nil || !strings.Contains(string(readme), "**"+first+".**") {
		t.Errorf("the README lacks %q (%v)", first, err)
	}
}

func TestHelp_fitsInto80Columns(t *testing.T) {
	check := func(t *testing.T, _ *cobra.Command, line string) {
		_, out, _ := skep(line + " --help")
		if !strings.Contains(out, "\nUsage:\n") {
			t.Fatalf("got no help: %s", out)
		}
		for text := range strings.Lines(out) {
			if width := utf8.RuneCountInString(strings.TrimSuffix(text, "\n")); width > 80 {
				t.Errorf("%d columns: %s", width, text)
			}
		}
	}
	check(t, nil, "")
	eachCommand(t, cli.Command(), check)
}
