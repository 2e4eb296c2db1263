package main

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
)

var typeScriptTypes = map[string]string{
	"bool": "boolean", "int": "number", "float": "number", "bytes": "Uint8Array", "duration": "Milliseconds", "instant": "Date",
	"map": "Record<string, string>",
}

func (c *sdkContract) javaScriptTables() string {
	var b strings.Builder
	fmt.Fprintf(&b, "// %s\n// The calls and messages of the contract, as tables.\n\"use strict\";\n\n", generatedNotice)
	b.WriteString("/** @type {Record<string, {request: string, response: string, idempotent: boolean, slow: boolean}>} */\n")
	b.WriteString("const METHODS = {\n")
	for _, call := range c.calls {
		fmt.Fprintf(&b, "  %q: {\n    request: %q, response: %q, idempotent: %t, slow: %t,\n  },\n",
			call.path, call.request, call.response, call.idempotent, call.slow)
	}
	b.WriteString("};\n\n/** @type {Record<string, string>} */\nconst ENUM_PREFIXES = {\n")
	for _, enum := range c.enums {
		fmt.Fprintf(&b, "  %s: %q,\n", enum.GoIdent.GoName, enumPrefix(enum))
	}
	b.WriteString("};\n\n/**\n * The kind of each field. \"[]\" marks a list, \"?\" a field that is absent when it is not set.\n")
	b.WriteString(" * @type {Record<string, Record<string, string>>}\n */\nconst MESSAGES = {\n")
	for _, message := range c.messages {
		fmt.Fprintf(&b, "  %s: {\n", message.GoIdent.GoName)
		for _, field := range message.Fields {
			fmt.Fprintf(&b, "    %s: %q,\n", field.Desc.JSONName(), tableKind(field))
		}
		b.WriteString("  },\n")
	}
	b.WriteString("};\n\nmodule.exports = { METHODS, ENUM_PREFIXES, MESSAGES };\n")
	return b.String()
}

func (c *sdkContract) typeScriptModels() string {
	var b strings.Builder
	fmt.Fprintf(&b, "// %s\n// The answers of the contract, as types.\n\nexport type Milliseconds = number;\n", generatedNotice)
	for _, enum := range c.enums {
		fmt.Fprintf(&b, "export type %s = %s;\n", enum.GoIdent.GoName, strings.Join(enumWords(enum), " | "))
	}
	for _, message := range c.answers {
		b.WriteString("\n")
		writeJSDoc(&b, "", message.Comments.Leading)
		fmt.Fprintf(&b, "export interface %s {\n", message.GoIdent.GoName)
		for _, field := range message.Fields {
			writeJSDoc(&b, "  ", field.Comments.Leading)
			fmt.Fprintf(&b, "  %s;\n", typeScriptProperty(field))
		}
		b.WriteString("}\n")
	}
	return b.String()
}

func typeScriptProperty(field *protogen.Field) string {
	name := kindOf(field)
	if builtIn, ok := typeScriptTypes[name]; ok {
		name = builtIn
	}
	switch {
	case field.Desc.IsList():
		return field.Desc.JSONName() + ": " + name + "[]"
	case isOptional(field):
		return field.Desc.JSONName() + "?: " + name
	}
	return field.Desc.JSONName() + ": " + name
}

func writeJSDoc(b *strings.Builder, indent string, comment protogen.Comments) {
	text := strings.ReplaceAll(string(comment), "*/", `*\/`)
	switch lines := wrapComment(text); len(lines) {
	case 0:
	case 1:
		fmt.Fprintf(b, "%s/** %s */\n", indent, lines[0])
	default:
		fmt.Fprintf(b, "%[1]s/**\n%[1]s * %[2]s\n%[1]s */\n", indent, strings.Join(lines, "\n"+indent+" * "))
	}
}
