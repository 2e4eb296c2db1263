package cliflag

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// flagSynonyms maps the words of the SDKs and of other schedulers to the flags that people mean by them.
var flagSynonyms = map[string][]string{
	"after":    {"in"},
	"attempts": {"max-attempts"},
	"body":     {"data"},
	"delay":    {"in"},
	"due":      {"at"},
	"expiry":   {"expires"},
	"format":   {"output"},
	"history":  {"keep-runs"},
	"host":     {"addr"},
	"interval": {"every"},
	"json":     {"output"},
	"message":  {"data"},
	"payload":  {"data"},
	"retries":  {"max-attempts"},
	"retrying": {"failing"},
	"schedule": {"cron"},
	"server":   {"addr"},
	"text":     {"data"},
	"timezone": {"zone"},
	"ttl":      {"expires"},
	"tz":       {"zone"},
	"url":      {"webhook", "addr"},
}

// commandSynonyms does the same for commands.
var commandSynonyms = map[string][]string{
	"add":       {"schedule"},
	"consume":   {"work"},
	"create":    {"schedule"},
	"delete":    {"cancel"},
	"describe":  {"get"},
	"dlq":       {"dead list"},
	"history":   {"runs", "explain"},
	"logs":      {"runs", "explain"},
	"ls":        {"list"},
	"remove":    {"cancel"},
	"retry":     {"dead redrive"},
	"rm":        {"cancel"},
	"run":       {"fire", "runs"},
	"schedules": {"list --recurring"},
	"show":      {"get"},
	"status":    {"cluster status", "get"},
	"trigger":   {"fire"},
}

// SuggestFlag adds the flags that were probably meant to the error about an unknown one. Other errors stay as they are.
func SuggestFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return err
	}
	var known []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			known = append(known, f.Name)
		}
	})
	typed := unknown.GetSpecifiedName()
	meant := similar(typed, known)
	if i := slices.IndexFunc(flagSynonyms[typed], func(name string) bool { return slices.Contains(known, name) }); i >= 0 {
		meant = flagSynonyms[typed][i : i+1]
	}
	return fmt.Errorf("%w%s", err, suggestion("--%s", meant, cmd))
}

// SuggestCommand replaces the error about a command line that begins with an unknown command. Other errors stay as they
// are.
func SuggestCommand(root *cobra.Command, args []string, err error) error {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return err
	}
	typed := args[0]
	var known, nested []string
	for _, cmd := range root.Commands() {
		if cmd.Name() == typed || cmd.HasAlias(typed) {
			return err
		}
		if cmd.IsAvailableCommand() {
			known = append(known, cmd.Name())
		}
		if slices.ContainsFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == typed }) {
			nested = append(nested, cmd.Name()+" "+typed)
		}
	}
	meant := commandSynonyms[typed]
	if meant == nil {
		meant = append(nested, similar(typed, known)...)
	}
	return fmt.Errorf("unknown command %q%s", typed, suggestion(`"`+root.Name()+` %s"`, meant, root))
}

// similar returns the known names that begin with a word, or that differ from it by a typing error. Cobra does that only
// for commands, so the names pose as commands.
func similar(word string, known []string) []string {
	const shortWord = 4 // two edits turn such a word into too many others
	names := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(word) <= shortWord {
		names.SuggestionsMinimumDistance = 1
	}
	for _, name := range known {
		names.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	return names.SuggestionsFor(word)
}

// suggestion is the end of an error: the first few names that may be meant, each in a format, or where to find them all.
func suggestion(format string, meant []string, cmd *cobra.Command) string {
	const most = 3
	if len(meant) == 0 {
		return "; see " + cmd.CommandPath() + " --help"
	}
	var shown []string
	for _, name := range meant[:min(len(meant), most)] {
		shown = append(shown, fmt.Sprintf(format, name))
	}
	return "; did you mean " + render.Alternatives(shown) + "?"
}
