package main

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
)

var pythonTypes = map[string]string{
	"string": "str", "bytes": "builtins.bytes", "duration": "timedelta", "instant": "datetime", "map": "dict[str, str]",
}

// pythonKeywords get an underscore behind them when they name a field.
var pythonKeywords = []string{
	"and", "as", "assert", "async", "await", "break", "class", "continue", "def", "del", "elif", "else", "except", "finally",
	"for", "from", "global", "if", "import", "in", "is", "lambda", "not", "or", "pass", "raise", "return", "try", "while",
	"with", "yield",
}

var pythonBools = map[bool]string{false: "False", true: "True"}

func (c *sdkContract) pythonTables() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\"\"\"The calls and messages of the contract, as tables.\"\"\"\n\n", generatedNotice)
	b.WriteString("from typing import NamedTuple\n\n\n")
	b.WriteString("class Method(NamedTuple):\n    request: str\n    response: str\n    idempotent: bool\n    slow: bool\n\n\n")
	b.WriteString("METHODS: dict[str, Method] = {\n")
	for _, call := range c.calls {
		fmt.Fprintf(&b, "    %q: Method(\n        %q, %q, idempotent=%s, slow=%s,\n    ),\n",
			call.path, call.request, call.response, pythonBools[call.idempotent], pythonBools[call.slow])
	}
	b.WriteString("}\n\nENUM_PREFIXES: dict[str, str] = {\n")
	for _, enum := range c.enums {
		fmt.Fprintf(&b, "    %q: %q,\n", enum.GoIdent.GoName, enumPrefix(enum))
	}
	b.WriteString("}\n\n# The kind of each field. \"[]\" marks a list, \"?\" a field that is None when it is not set.\n")
	b.WriteString("MESSAGES: dict[str, dict[str, str]] = {\n")
	for _, message := range c.messages {
		fmt.Fprintf(&b, "    %q: {\n", message.GoIdent.GoName)
		for _, field := range message.Fields {
			fmt.Fprintf(&b, "        %q: %q,\n", field.Desc.Name(), tableKind(field))
		}
		b.WriteString("    },\n")
	}
	b.WriteString("}\n")
	return b.String()
}

func (c *sdkContract) pythonModels() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\"\"\"The answers of the contract, as typed objects.\"\"\"\n\n", generatedNotice)
	b.WriteString("from __future__ import annotations\n\nimport builtins\nfrom dataclasses import dataclass\n")
	b.WriteString("from datetime import datetime, timedelta\nfrom typing import Literal\n\n")
	for _, enum := range c.enums {
		fmt.Fprintf(&b, "%s = Literal[\n", enum.GoIdent.GoName)
		for _, line := range wrapComment(strings.Join(enumWords(enum), ", ") + ",") {
			fmt.Fprintf(&b, "    %s\n", line)
		}
		b.WriteString("]\n")
	}
	for _, message := range c.answers {
		fmt.Fprintf(&b, "\n\n@dataclass(frozen=True)\nclass %s:\n", message.GoIdent.GoName)
		writeDocstring(&b, message.Comments.Leading)
		if len(message.Fields) == 0 {
			b.WriteString("    pass\n")
		}
		for _, field := range message.Fields {
			name := string(field.Desc.Name())
			if slices.Contains(pythonKeywords, name) {
				name += "_"
			}
			fmt.Fprintf(&b, "    %s: %s\n", name, pythonType(field))
			writeDocstring(&b, field.Comments.Leading)
		}
	}
	return b.String()
}

func pythonType(field *protogen.Field) string {
	name := kindOf(field)
	if builtIn, ok := pythonTypes[name]; ok {
		name = builtIn
	}
	switch {
	case field.Desc.IsList():
		return "list[" + name + "]"
	case isOptional(field):
		return name + " | None"
	}
	return name
}

func writeDocstring(b *strings.Builder, comment protogen.Comments) {
	text := strings.NewReplacer(`\`, `\\`, `"`, `'`).Replace(string(comment))
	switch lines := wrapComment(text); len(lines) {
	case 0:
	case 1:
		fmt.Fprintf(b, "    \"\"\"%s\"\"\"\n", lines[0])
	default:
		fmt.Fprintf(b, "    \"\"\"%s\n    \"\"\"\n", strings.Join(lines, "\n    "))
	}
}
