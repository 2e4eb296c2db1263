package help

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// Install sets the help of the root command, which all other commands inherit.
func Install(root *cobra.Command) {
	root.SetUsageFunc(printUsage)
	standard := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		// Cobra collects the usage in a buffer, so the terminal must be found here.
		if t := render.TerminalOf(cmd.OutOrStdout()); t != nil {
			cmd.Long = t.Reflow(cmd.Long)
			cmd.SetUsageFunc(func(cmd *cobra.Command) error { return writeUsage(cmd, t.Columns) })
		}
		standard(cmd, args)
	})
}

// unlimited is the width of output that does not go to a terminal.
const unlimited = 0

func printUsage(cmd *cobra.Command) error { return writeUsage(cmd, unlimited) }

// writeUsage prints the part of a help that follows the description.
func writeUsage(cmd *cobra.Command, columns int) error {
	var parts []string
	add := func(heading, body string) {
		if body != "" {
			parts = append(parts, heading+"\n"+strings.TrimRight(body, " \n")+"\n")
		}
	}

	add("Usage:", usageLines(cmd))
	add("Examples:", fitExamples(cmd.Example, columns))
	for _, group := range cmd.Groups() {
		add(group.Title, commandList(cmd, group.ID, columns))
	}
	if len(cmd.Groups()) > 0 {
		add("Additional Commands:", commandList(cmd, "", columns))
	} else {
		add("Available Commands:", commandList(cmd, "", columns))
	}
	for _, section := range flagSections(cmd.LocalFlags()) {
		add(section.Name()+":", section.FlagUsagesWrapped(columns))
	}
	add("Global Flags:", cmd.InheritedFlags().FlagUsagesWrapped(columns))
	add("Additional help topics:", topicList(cmd))
	if cmd.HasAvailableSubCommands() {
		parts = append(parts, fmt.Sprintf("Use \"%s [command] --help\" for more information.\n", cmd.CommandPath()))
	}

	_, err := io.WriteString(cmd.OutOrStderr(), strings.Join(parts, "\n"))
	return err
}

func usageLines(cmd *cobra.Command) string {
	own, group := "  "+cmd.UseLine(), "  "+cmd.CommandPath()+" [command]"
	switch {
	case !cmd.HasAvailableSubCommands():
		return own
	case strings.HasSuffix(cmd.Use, "[flags]"): // it also runs without a subcommand
		return own + "\n" + group
	}
	return group
}

// commandList lists the subcommands of one group with their summaries.
func commandList(cmd *cobra.Command, groupID string, columns int) string {
	var list strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.GroupID != groupID || !sub.IsAvailableCommand() && sub.Name() != "help" {
			continue
		}
		name := fmt.Sprintf("  %-*s ", sub.NamePadding(), sub.Name())
		summary := sub.Short
		if columns != unlimited {
			rest := &render.Terminal{Columns: columns - len(name)}
			summary = strings.ReplaceAll(rest.Reflow(summary), "\n", "\n"+strings.Repeat(" ", len(name)))
		}
		fmt.Fprintln(&list, name+summary)
	}
	return list.String()
}

func topicList(cmd *cobra.Command) string {
	var list strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.IsAdditionalHelpTopicCommand() {
			fmt.Fprintf(&list, "  %s   %s\n", sub.CommandPath(), sub.Short)
		}
	}
	return list.String()
}

// flagSections splits flags into sets that are named by their headings. The sections come in the order of their first
// flags, except that the connection flags, which many commands share, come last.
func flagSections(flags *pflag.FlagSet) []*pflag.FlagSet {
	var sections []*pflag.FlagSet
	byHeading := map[string]*pflag.FlagSet{}
	flags.VisitAll(func(f *pflag.Flag) {
		heading := cliflag.SectionOf(f)
		section := byHeading[heading]
		if section == nil {
			section = pflag.NewFlagSet(heading, pflag.ContinueOnError)
			section.SortFlags = false
			byHeading[heading] = section
			if heading != cliflag.ConnectionSection {
				sections = append(sections, section)
			}
		}
		section.AddFlag(f)
	})
	if connection := byHeading[cliflag.ConnectionSection]; connection != nil {
		sections = append(sections, connection)
	}
	return sections
}
