package docs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// page is what the tests see of a Markdown file. doc.go describes the directives.
type page struct {
	path    string // from the root of the repository
	server  string // more options for carillon dev, or "none"
	samples []sample
}

// sample is a code block with its directives, or a step that the reader does not see.
type sample struct {
	line       int // of its first line of code
	language   string
	code       string
	prelude    string
	directives map[string]string
}

func (s sample) has(directive string) bool {
	_, ok := s.directives[directive]
	return ok
}

// The languages of steps that stand in a comment.
const (
	interruptStep = "interrupt"
	postgresStep  = "postgres"
	goPrelude     = "go-prelude"
)

var (
	blockDirectives = []string{"skip", "file", "expect", "until", "background", "fails", "eventually", "output"}
	needArgument    = []string{"skip", "file", "expect", "until", "server", "skip-page", "prelude"}

	// element matches a directive (name, argument, following lines) or a code block (indent, language, code).
	element = regexp.MustCompile(`(?ms)^ *<!-- test: *([a-z-]*) *([^\n]*?) *(?:\n(.*?))??-->` +
		"|^( *)```([^\\n]*)\\n(.*?)^ *```$")
)

// pageParser keeps the directives that wait for a later code block.
type pageParser struct {
	page       page
	pending    map[string]string
	preludes   map[string]string
	skipReason string
}

func parsePage(path, text string) (page, error) {
	p := pageParser{
		page:     page{path: path},
		pending:  map[string]string{},
		preludes: map[string]string{},
	}
	for _, at := range element.FindAllStringIndex(text, -1) {
		line := 1 + strings.Count(text[:at[0]], "\n")
		m := element.FindStringSubmatch(text[at[0]:at[1]])
		var err error
		if strings.HasSuffix(m[0], "-->") {
			err = p.directive(line, m[1], m[2], m[3])
		} else {
			code := strings.ReplaceAll("\n"+m[6], "\n"+m[4], "\n")[1:]
			err = p.block(line, strings.TrimSpace(m[5]), code)
		}
		if err != nil {
			return page{}, fmt.Errorf("%s:%d: %w", path, line, err)
		}
	}
	if len(p.pending) > 0 {
		return page{}, fmt.Errorf("%s: no code block follows the directives %v", path, p.pending)
	}
	return p.page, nil
}

func (p *pageParser) directive(line int, name, argument, body string) error {
	if argument == "" && slices.Contains(needArgument, name) {
		return fmt.Errorf("the directive %q needs an argument", name)
	}
	switch {
	case slices.Contains(blockDirectives, name):
		p.pending[name] = argument
	case name == "server":
		p.page.server = argument
	case name == "skip-page":
		p.skipReason = argument
	case name == "interrupt":
		p.add(sample{line: line, language: interruptStep})
	case name == "postgres":
		p.add(sample{line: line, language: postgresStep})
	case name == "setup":
		p.add(sample{line: line + 1, language: "sh", code: argument + "\n" + body})
	case name == "prelude" && argument == "go":
		p.add(sample{line: line + 1, language: goPrelude, code: body})
	case name == "prelude":
		p.preludes[argument] = body
	default:
		return fmt.Errorf("unknown directive %q", name)
	}
	return nil
}

func (p *pageParser) block(line int, language, code string) error {
	switch language {
	case "":
		return fmt.Errorf("the code block has no language: use text if it is no sample")
	case "bash", "shell":
		language = "sh"
	case "javascript":
		language = "js"
	}
	if p.skipReason != "" {
		p.pending["skip"] = p.skipReason
	}
	p.add(sample{
		line:       line + 1,
		language:   language,
		code:       code,
		prelude:    p.preludes[language],
		directives: p.pending,
	})
	p.pending = map[string]string{}
	return nil
}

func (p *pageParser) add(s sample) {
	p.page.samples = append(p.page.samples, s)
}

// exchange is a command of a console block, and the lines that the page shows below it.
type exchange struct {
	command string
	shown   []string
}

func exchangesOf(code string) []exchange {
	var exchanges []exchange
	continued := false
	for line := range strings.SplitSeq(code, "\n") {
		command, isCommand := strings.CutPrefix(line, "$ ")
		last := len(exchanges) - 1
		switch {
		case continued:
			exchanges[last].command += "\n" + line
		case isCommand:
			exchanges = append(exchanges, exchange{command: command})
		case last >= 0:
			exchanges[last].shown = append(exchanges[last].shown, line)
		}
		continued = (continued || isCommand) && strings.HasSuffix(line, `\`)
	}
	return exchanges
}

// A mistake in a directive must not switch a sample's test off unnoticed.
func TestMistakesInAPageAreRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"```\nls\n```\n":                        "no language",
		"<!-- test: skip -->\n```sh\nls\n```\n": "needs an argument",
		"<!-- test: skpi why -->\n":             "unknown directive",
		"```sh\nls\n```\n<!-- test: fails -->":  "no code block follows",
	} {
		_, err := parsePage("page", text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
