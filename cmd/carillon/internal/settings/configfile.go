package settings

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/proto/input"
)

// File is the config file. It is kept as a YAML tree, so that errors can name their line and a change preserves comments.
type File struct {
	path string
	doc  yaml.Node
	root *yaml.Node // the top-level mapping of doc
}

const nullTag = "!!null"

// ReadFile reads and checks the config file of a command. The default file need not exist, and neither need one that
// "context set" is about to create.
func ReadFile(cmd *cobra.Command) (*File, error) {
	f := &File{path: cmp.Or(cmd.Flag("config").Value.String(), os.Getenv("CARILLON_CONFIG"))}
	optional := f.path == "" || cmd.CommandPath() == "carillon context set"
	if f.path == "" {
		f.path = defaultPath()
	}

	_, statErr := os.Stat(f.path)
	if statErr == nil || !optional {
		if err := f.parse(); err != nil {
			return nil, exit.Usagef("config file %s: %w", f.path, err)
		}
	}
	if len(f.doc.Content) == 0 || f.doc.Content[0].Tag == nullTag {
		f.doc = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	f.root = f.doc.Content[0]
	return f, f.checkSection(f.root, cmd.Root())
}

func (f *File) parse() error {
	content, err := input.ReadSettings(f.path)
	if err != nil {
		return err
	}
	text, err := input.Text(content)
	if err != nil {
		return err
	}
	return yaml.Unmarshal(text, &f.doc)
}

// defaultPath is empty for a user without a home directory.
func defaultPath() string {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "carillon", "config.yaml")
}

func (f *File) position(n *yaml.Node) string { return fmt.Sprintf("%s:%d", f.path, n.Line) }

// checkSection refuses any key that neither the command nor its subcommands would read.
func (f *File) checkSection(section *yaml.Node, cmd *cobra.Command) error {
	if section.Kind != yaml.MappingNode {
		return exit.Usagef(`%s: expected lines of the form "flag: value", such as log-level: debug`, f.position(section))
	}
	seen := map[string]bool{}
	for key, value := range entries(section) {
		name := flagName(key.Value)
		if seen[name] {
			return exit.Usagef("%s: %q is given twice", f.position(key), key.Value)
		}
		seen[name] = true
		if err := f.checkEntry(key, value, cmd); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) checkEntry(key, value *yaml.Node, cmd *cobra.Command) error {
	name := flagName(key.Value)
	sub := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name })
	nested := slices.ContainsFunc(value.Content, func(n *yaml.Node) bool { return n.Kind != yaml.ScalarNode })
	switch {
	case value.Tag == nullTag:
		return nil
	case name == contextsKey && !cmd.HasParent():
		return f.checkContexts(value, cmd)
	case value.Kind == yaml.MappingNode && sub >= 0:
		return f.checkSection(value, cmd.Commands()[sub])
	case !hasFlag(cmd, name):
		return exit.Usagef("%s: %q is not a flag of %s; see carillon help config",
			f.position(key), key.Value, cmd.CommandPath())
	case value.Kind == yaml.MappingNode || nested:
		return exit.Usagef("%s: %s takes a value or a list of values, written as on the command line",
			f.position(key), name)
	}
	return nil
}

// checkContexts allows each context the flags of "context set".
func (f *File) checkContexts(contexts *yaml.Node, root *cobra.Command) error {
	set, _, err := root.Find([]string{"context", "set"})
	if err != nil {
		return err
	}
	for _, section := range entries(contexts) {
		if err := f.checkSection(section, set); err != nil {
			return err
		}
	}
	return nil
}

// hasFlag reports whether the command or any of its subcommands has the flag.
func hasFlag(cmd *cobra.Command, name string) bool {
	if cmd.LocalFlags().Lookup(name) != nil {
		return true
	}
	return slices.ContainsFunc(cmd.Commands(), func(sub *cobra.Command) bool { return hasFlag(sub, name) })
}

// setting returns the scalar or list at a path of keys, or nil.
func (f *File) setting(keys []string) *setting {
	n := find(f.root, keys...)
	if n != nil && n.Tag == nullTag && mustNotBeEmpty(keys) {
		return &setting{origin: f.position(n)}
	}
	if n == nil || n.Kind == yaml.MappingNode || n.Tag == nullTag {
		return nil
	}
	s := &setting{origin: f.position(n)}
	if n.Kind == yaml.ScalarNode {
		s.values = []string{expandHome(n.Value)}
	}
	for _, item := range n.Content {
		s.values = append(s.values, item.Value)
	}
	if keys[len(keys)-1] == "addr" { // it may be a list here, although the flag takes one value
		s.values = []string{strings.Join(s.values, ",")}
	}
	return s
}

// expandHome replaces a leading ~, as a shell would on the command line.
func expandHome(value string) string {
	home, err := os.UserHomeDir()
	if err != nil || !strings.HasPrefix(value, "~/") {
		return value
	}
	return home + value[1:]
}

func (f *File) text(keys ...string) string {
	s := f.setting(keys)
	if s == nil {
		return ""
	}
	return strings.Join(s.values, ",")
}

// put sets the string at a path of keys, and creates the mappings on the way.
func (f *File) put(keys []string, text string) {
	n := f.root
	for _, key := range keys {
		if n.Kind != yaml.MappingNode || len(n.Content) == 0 {
			*n = yaml.Node{Kind: yaml.MappingNode}
		}
		if find(n, key) == nil {
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, &yaml.Node{})
		}
		n = find(n, key)
	}
	n.Content = nil
	n.SetString(text)
}
