package settings

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// HelpText is the help topic "config".
const HelpText = `Every flag can also be set by an environment variable or in a config file. If a flag is set in
several places, the first of these wins.

  1. The command line                       --log-level debug
  2. A context that you name                --context prod, or CARILLON_CONTEXT=prod
  3. A variable for one command             CARILLON_SERVER_LOG_LEVEL=debug
  4. A variable for all commands            CARILLON_LOG_LEVEL=debug
  5. The current context                    context: prod (ignored if you give an address)
  6. The config file, for one command       server: {log-level: debug}
  7. The config file, for all commands      log-level: debug

The config file is YAML. Its path is --config, or $CARILLON_CONFIG, or
~/.config/carillon/config.yaml. A flag that can be repeated takes a list there.

Some flags can be set only for one command, never for all: those that can lose data, such as --all
and --accept-loss, and the settings of queues and namespaces.

$CARILLON_TOKEN is not sent to a context whose address differs from $CARILLON_ADDR.`

// setting is the value that one source gives to a flag. A setting without values keeps the flag at its default, and hides
// the sources behind it.
type setting struct {
	values []string
	origin string // for messages: a variable, or a file and line
}

// source returns the setting of a flag, or nil if it has none.
type source func(flag string) *setting

var (
	// commandsWithoutSettings must work even if the config file is broken, or read it themselves.
	commandsWithoutSettings = []string{"context", "help", "completion", cobra.ShellCompRequestCmd}
	// flagsWithoutSettings are needed before the settings can be read.
	flagsWithoutSettings = []string{"help", "config", "context"}
	// destructiveFlags can lose data.
	destructiveFlags = []string{"all", "abort", "accept-loss", "fewer-copies", "prune", "replace", "run", "with-timers"}
	// encryptionFlags turn encryption on. A template that lacks its value must not turn it off in silence.
	encryptionFlags = []string{"encrypt-to", "backup-encrypt-to"}
	// excludedBy pairs the flags that exclude each other. If one is on the command line, the other is not preset.
	excludedBy = map[string]string{"queue": "webhook", "webhook": "queue", "all": "limit", "limit": "all"}
)

// Apply sets each flag that is not on the command line from the first source that has it.
func Apply(cmd *cobra.Command) error {
	path := strings.Fields(cmd.CommandPath())[1:]
	if len(path) == 0 || slices.Contains(commandsWithoutSettings, path[0]) {
		return nil
	}
	sources, err := sourcesOf(cmd, path)
	if err != nil {
		return err
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || f.Changed || slices.Contains(flagsWithoutSettings, f.Name) {
			return
		}
		if !cliflag.OnCommandLine(cmd.Flags(), excludedBy[f.Name]) {
			err = setFromFirst(cmd, f, sources)
		}
	})
	return err
}

// sourcesOf returns the sources of a command in the order of their precedence.
func sourcesOf(cmd *cobra.Command, path []string) ([]source, error) {
	file, err := ReadFile(cmd)
	if err != nil {
		return nil, err
	}
	fromEnv := mostSpecific(cmd, path, func(key []string) *setting { return envSetting(cmd, path, key) })
	fromFile := mostSpecific(cmd, path, file.setting)
	if cmd.Flags().Lookup("addr") == nil {
		return []source{fromEnv, fromFile}, nil
	}

	name := cmp.Or(cmd.Flag("context").Value.String(), os.Getenv("CARILLON_CONTEXT"))
	explicit := name != ""
	// If an address is given, the current context is ignored. Otherwise its token would go to another cluster.
	if !explicit && !cmd.Flags().Changed("addr") && fromEnv("addr") == nil {
		name = file.CurrentContext()
	}
	if name == "" {
		return []source{fromEnv, fromFile}, nil
	}

	if err := file.CheckContext(name); err != nil {
		return nil, err
	}
	fromContext := file.contextSource(name)
	if exported := fromEnv("addr"); exported != nil && !slices.Equal(exported.values, fromContext("addr").values) {
		withholdToken(cmd)
	}
	if explicit {
		return []source{fromContext, fromEnv, fromFile}, nil
	}
	return []source{fromEnv, fromContext, fromFile}, nil
}

func setFromFirst(cmd *cobra.Command, f *pflag.Flag, sources []source) error {
	for _, lookUp := range sources {
		s := lookUp(f.Name)
		if s == nil {
			continue
		}
		if slices.Contains(encryptionFlags, f.Name) && strings.Join(s.values, "") == "" {
			return exit.Usagef("%s: --%s is empty: expected a public key of age-keygen; remove the setting for no encryption",
				s.origin, f.Name)
		}
		for _, value := range s.values {
			if err := cmd.Flags().Set(f.Name, value); err != nil {
				return exit.Usagef("%s: %w", s.origin, cliflag.ExplainError(err))
			}
			if f.Annotations[cliflag.FilterAnnotation] != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "carillon: %s sets the filter --%s %s\n",
					s.origin, f.Name, render.Safe(value))
			}
		}
		cliflag.Annotate(f, cliflag.PresetAnnotation, s.origin)
		return nil
	}
	return nil
}

// mostSpecific makes a source that looks a flag up for the command, then for its parent, and then for all commands.
func mostSpecific(cmd *cobra.Command, path []string, lookUp func(key []string) *setting) source {
	return func(flag string) *setting {
		for n := len(path); n >= 0; n-- {
			s := lookUp(append(path[:n:n], flag))
			if s != nil || forOneCommandOnly(cmd.Flag(flag)) {
				return s
			}
		}
		return nil
	}
}

// forOneCommandOnly reports whether a flag is too dangerous to be set for all commands that have it: it can lose data, or
// the cluster stores it for everybody.
func forOneCommandOnly(f *pflag.Flag) bool {
	return f.Value.Type() == cliflag.SettingKind || slices.Contains(destructiveFlags, f.Name)
}

// mustNotBeEmpty reports whether an empty value for a key is an error. For other keys, it counts as not set.
func mustNotBeEmpty(key []string) bool { return slices.Contains(encryptionFlags, key[len(key)-1]) }
