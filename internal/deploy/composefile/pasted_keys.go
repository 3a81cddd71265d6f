package composefile

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// The limits of a pasted file, with its aliases, variables and extends expanded.
const (
	maxPastedDocuments = 20
	maxPastedServices  = 200
	maxPastedPorts     = 5000
	maxRefusals        = 50
)

// The keys that a pasted file may have, apart from extensions. A new key of Compose is refused until it is here.
const (
	pastedTopKeys     = "name version services jobs networks volumes secrets configs"
	pastedContentKeys = "name file environment content labels template_driver external driver driver_opts"
	pastedServiceKeys = "attach blkio_config cap_add cap_drop cgroup cgroup_parent command configs container_name " +
		"cpu_shares cpus cpuset depends_on deploy develop device_cgroup_rules devices dns dns_opt dns_search " +
		"entrypoint environment expose extends extra_hosts gpus group_add healthcheck hostname image init ipc " +
		"isolation labels links logging mem_limit mem_reservation mem_swappiness memswap_limit network_mode networks " +
		"oom_score_adj per_replica pid pids_limit platform ports pre_start privileged profiles pull_policy read_only " +
		"restart runtime scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal storage_opt " +
		"sysctls tmpfs triggers tty ulimits use_api_socket user userns_mode uts volumes working_dir " +
		"build env_file label_file pull_refresh_after"
)

// whyNotPasted returns why a pasted file may not have a key.
func whyNotPasted(key string) string {
	for _, row := range refusals() {
		if slices.Contains(strings.Fields(row.Keys), key) {
			return row.Text
		}
	}
	return "Compose files have no such key here"
}

// parsePasted records the documents of a project, and checks their keys and limits.
func (p *Project) parsePasted(pasted Pasted, variables types.Mapping) (err error) {
	c := &pastedCheck{project: p, meter: meter{variables: variables}, values: MaxValues}
	if strings.TrimSpace(pasted.Compose) == "" && len(pasted.Folder.Files) > 0 {
		err = c.parseFolder()
	} else {
		err = c.parse(document{dir: "."}, pasted.Compose)
	}
	if err != nil {
		return err
	}
	if len(p.documents) == 0 {
		return errors.New("the Compose file is empty")
	}
	for _, d := range p.documents {
		c.document(asMap(d.tree))
	}
	return c.result()
}

// parse records the documents of a text, with the path and directory of d.
func (c *pastedCheck) parse(d document, text string) error {
	text, err := ReadText(strings.NewReader(text))
	if err != nil {
		return fmt.Errorf("the Compose file: %w", err)
	}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		root := &yaml.Node{}
		if err := decoder.Decode(root); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errors.Join(err, pastingMistake(text))
		}
		if err := checkNodes(root, &c.values, 0); err != nil {
			return err
		}
		tree, err := decodePasted(root)
		switch {
		case err != nil:
			return err
		case tree == nil:
			continue
		case asMap(tree) == nil:
			return fmt.Errorf("line %d: a Compose file begins with a key, such as services", root.Line)
		}
		d.tree, d.root = tree, root
		if err := c.parseIncludes(d); err != nil {
			return err
		}
		if len(c.project.documents) == maxPastedDocuments {
			return fmt.Errorf("the project has more than %d Compose files and documents", maxPastedDocuments)
		}
		c.project.documents = append(c.project.documents, d)
	}
}

// pastingMistake returns the first line with something that breaks YAML and is easy to overlook, or nil.
func pastingMistake(text string) error {
	for i, line := range strings.Split(text, "\n") {
		switch {
		case strings.HasPrefix(line, "```"):
			return fmt.Errorf("line %d: remove the backticks of Markdown", i+1)
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			return fmt.Errorf("line %d is indented with a tab: use spaces", i+1)
		case strings.Contains(line, "\u00a0"):
			return fmt.Errorf("line %d has a no-break space, as web pages do: use a normal one", i+1)
		}
	}
	return nil
}

// decodePasted returns a document with its aliases and merge keys resolved. All its maps have strings as keys.
func decodePasted(root *yaml.Node) (tree any, err error) {
	if tagged := findMergeTag(root); tagged != nil {
		return nil, fmt.Errorf("line %d: a pasted file cannot have %s; write the resulting value", tagged.Line, tagged.Tag)
	}
	if err := root.Decode(&tree); err != nil {
		return nil, err
	}
	return withStringKeys(tree)
}

func findMergeTag(node *yaml.Node) *yaml.Node {
	if node.Tag == "!reset" || node.Tag == "!override" {
		return node
	}
	for _, child := range node.Content {
		if found := findMergeTag(child); found != nil {
			return found
		}
	}
	return nil
}

func withStringKeys(tree any) (_ any, err error) {
	switch value := tree.(type) {
	case map[any]any:
		converted := map[string]any{}
		for key, below := range value {
			name, ok := key.(string)
			if !ok {
				return nil, fmt.Errorf("the key %v is no text: put it in quotes", key)
			}
			converted[name] = below
		}
		return withStringKeys(converted)
	case map[string]any:
		for key, below := range value {
			if value[key], err = withStringKeys(below); err != nil {
				return nil, err
			}
		}
	case []any:
		for i, entry := range value {
			if value[i], err = withStringKeys(entry); err != nil {
				return nil, err
			}
		}
	}
	return tree, nil
}

// pastedCheck collects the refused keys of a pasted file, and measures it. Compose expands no variables in keys.
type pastedCheck struct {
	project *Project
	meter
	refusals                 []error
	services, extends, ports int
	values                   int      // that the files may still have
	files                    []string // that were parsed
}

func (c *pastedCheck) result() error {
	switch {
	case c.services > maxPastedServices:
		return fmt.Errorf("the file has more than %d services and jobs", maxPastedServices)
	case c.size > maxExpandedSize/(1+c.extends): // each extends copies at most the whole file
		return errors.New("the file is too large when its aliases, variables and extends are expanded")
	case c.ports > maxPastedPorts/(1+c.extends):
		return fmt.Errorf("the file has more than %d ports when its ranges and extends are expanded", maxPastedPorts)
	}
	return errors.Join(c.refusals...)
}

func (c *pastedCheck) document(top map[string]any) {
	if c.measure(top); c.size > maxExpandedSize {
		return
	}
	c.allow(top, pastedTopKeys)
	for _, section := range []string{"services", "jobs", "secrets", "configs"} {
		objects := asMap(top[section])
		for _, name := range slices.Sorted(maps.Keys(objects)) {
			if section == "secrets" || section == "configs" {
				c.allow(asMap(objects[name]), pastedContentKeys, section, name)
				continue
			}
			c.services++
			c.service(asMap(objects[name]), section, name)
			for _, job := range asList(asMap(objects[name])["pre_start"]) {
				c.services++
				c.extends++ // it inherits from its service
				c.service(asMap(job), section, name, "pre_start")
			}
		}
	}
}

func (c *pastedCheck) service(service map[string]any, path ...string) {
	c.allow(service, pastedServiceKeys, path...)
	if service["extends"] != nil {
		c.extends++
	}
	if _, hasFile := asMap(service["extends"])["file"]; hasFile {
		c.refuse(ErrNoFiles.Error()+"; use skep deploy", slices.Concat(path, []string{"extends", "file"}))
	}
	for _, entry := range asList(service["ports"]) {
		text, _ := substitute(pathOf(entry, ""), c.variables.Resolve) // the loader reports the error
		c.ports += portsIn(text)
	}
}

// portsIn returns the size of the largest range in the short form of a port.
func portsIn(text string) int {
	most := 1
	if !strings.Contains(text, "-") {
		return most
	}
	for _, found := range regexp.MustCompile(`(\d+)-\+?(\d+)`).FindAllStringSubmatch(text, -1) {
		first, _ := strconv.ParseUint(found[1], 10, 16) // the largest port if it is out of range
		last, _ := strconv.ParseUint(found[2], 10, 16)
		most = max(most, int(last)-int(first)+1)
	}
	return most
}

func (c *pastedCheck) allow(object map[string]any, allowed string, path ...string) {
	keys := strings.Fields(allowed)
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if !slices.Contains(keys, key) && !strings.HasPrefix(key, "x-") {
			c.refuse(whyNotPasted(key), slices.Concat(path, []string{key}))
		}
	}
}

func (c *pastedCheck) refuse(reason string, path []string) {
	if len(c.refusals) < maxRefusals {
		c.refusals = append(c.refusals, c.project.Refusal(reason, path...))
	}
}

// lineOf returns the line with the longest part of a path in a pasted project, after the name of an uploaded file.
func (p *Project) lineOf(path []string) string {
	file, line, longest := "", 1, 0
	for _, d := range p.documents {
		if at, n := locate(d.root, path); n > 0 && n >= longest {
			file, line, longest = d.path, at, n
		}
	}
	return strings.TrimPrefix(fmt.Sprintf("%s: line %d", file, line), ": ")
}

// locate returns how many keys of a path a node has, and the line of the last one.
func locate(node *yaml.Node, path []string) (line, n int) {
	keep := func(at, found int) {
		if found > n {
			line, n = at, found
		}
	}
	switch {
	case node == nil, len(path) == 0:
	case node.Alias != nil:
		return locate(node.Alias, path)
	case node.Kind == yaml.MappingNode:
		for i := 0; i+1 < len(node.Content); i += 2 {
			switch key, value := node.Content[i], node.Content[i+1]; key.Value {
			case path[0]:
				keep(key.Line, 1)
				at, below := locate(value, path[1:])
				keep(at, 1+below)
			case "<<":
				keep(locate(value, path))
			}
		}
	default:
		for _, entry := range node.Content {
			keep(locate(entry, path))
		}
	}
	return line, n
}
