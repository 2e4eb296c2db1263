// Each call of /openapi.json, to read about and to try.

import { send, session } from "../api.js";
import { h, live, update } from "../dom.js";
import { badge, card, field, form, heading, sure, table, valuesOf } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

const FIRST = ["Short routes", "Deliveries", "Timers"];
/** The calls that read or schedule. All others ask first, so that a new call cannot destroy anything unasked. */
const HARMLESS = /^\/v1\/\w+\/(get|explain|list\w*|count|preview|plan|forecast|status|members|shards|vitals|history|schedule\w*)$/;
/** @type {Record<string, string>} */
const TONES = { GET: "good", PUT: "warn", POST: "info", DELETE: "bad" };

export default function calls() {
  return [heading("API", "Try the HTTP API. Requests are sent to this cluster and change real data.", h("a.button", { href: "openapi.json" }, "openapi.json")), live(async () => {
    const { paths, components } = await (await send("GET", "/openapi.json")).json();
    const all = Object.entries(paths).flatMap(([path, methods]) => Object.entries(methods).map(([method, op]) => ({ ...op, path, method: method.toUpperCase() })));
    const groups = new Set([...FIRST, ...all.map((op) => op.tags[0])]);
    return [...groups].map((group) => card(group, all.filter((op) => op.tags[0] === group).map((op) => operation(op, components.schemas))));
  }, 0)];
}

/** @param {Json} op @param {Json} schemas */
function operation(op, schemas) {
  const json = op.requestBody?.content["application/json"];
  const body = op.method === "POST" ? inNamespace(json.example, json.schema, schemas) : json?.example;
  const [answer, command] = [h("div.stack", { role: "status" }), h("pre")];
  const request = form("stack", attempt, field("Path", "path", { value: examplePath(op), pattern: "/v1/.*", required: true }),
    json && h("label", {}, "Body", h("textarea", { name: "body", rows: 6, spellcheck: "false" }, JSON.stringify(body, null, 2))),
    command, h("button.primary", {}, "Send"));
  const showCommand = () => update(command, curl(op.method, valuesOf(request)));
  request.oninput = showCommand;
  showCommand();

  /** @param {Record<string, string>} values */
  async function attempt({ path, body }) {
    const harmless = op.method === "POST" ? HARMLESS.test(path) : op.method !== "DELETE";
    if (!harmless && !await sure(`${op.method} ${path} changes real data, and it may not be possible to undo that.`, "Send it")) return;
    update(answer, h("small", {}, "Waiting for the answer …"));
    const response = await send(op.method, path, body);
    update(answer, [h("p", {}, badge(String(response.status), response.ok ? "good" : "bad")), h("pre", {}, JSON.stringify(await response.json(), null, 2))]);
  }

  const fields = [...(op.parameters ?? []).map((/** @type {Json} */ p) => ({ ...resolved(p.schema, schemas), name: p.in === "query" ? `?${p.name}` : `{${p.name}}` })), ...fieldsOf(json?.schema ?? {}, schemas)];
  return h("details", { id: op.operationId }, h("summary", {}, badge(op.method, TONES[op.method]), h("code", {}, op.path), h("small", {}, op.description?.split(/[.;:] /)[0])),
    h("div.stack", {}, h("p", {}, op.description), request, answer, table(fields, {
      Field: (f) => h("code.whole", {}, f.name),
      Type: (f) => h("small", {}, (f.enum?.slice(1) ?? f.examples ?? [f.format ?? f.type ?? "object"]).join(", ")),
      Meaning: (f) => f.description,
    }, "This call has no fields.")));
}

/** @param {Json} op */
function examplePath({ path, parameters = [] }) {
  const named = parameters.some((/** @type {Json} */ p) => p.name === "namespace");
  return path.replace("{id}", "tea") + (named ? `?namespace=${encodeURIComponent(session.namespace)}` : "");
}

/**
 * An example with the chosen namespace wherever its schema has one.
 * @param {any} example @param {Json} schema @param {Json} schemas @returns {any}
 */
function inNamespace(example, schema, schemas) {
  if (typeof example !== "object") return example;
  if (Array.isArray(example)) return example.map((item) => inNamespace(item, schema, schemas));
  const properties = propertiesOf(schema, schemas);
  const fields = Object.entries(example).map(([name, value]) => [name, inNamespace(value, properties[name] ?? {}, schemas)]);
  return { ...(properties.namespace && { namespace: session.namespace }), ...Object.fromEntries(fields) };
}

/**
 * A schema with what it refers to, such as the values of an enum.
 * @param {Json} schema @param {Json} schemas @returns {Json}
 */
const resolved = (schema, schemas) => ({ ...schemas[schema.$ref?.split("/").pop()], ...schema });

/** @param {Json} schema @param {Json} schemas @returns {Json} */
const propertiesOf = (schema, schemas) => (schemas[(schema.items ?? schema).$ref?.split("/").pop()] ?? schema).properties ?? {};

/**
 * The fields of a schema, and of those in it.
 * @param {Json} schema @param {Json} schemas @param {string[]} path @returns {Json[]}
 */
function fieldsOf(schema, schemas, path = []) {
  return Object.entries(path.length < 4 ? propertiesOf(schema, schemas) : {}).flatMap(([name, f]) => [{ ...resolved(f, schemas), name: [...path, name].join(".") }, ...fieldsOf(f, schemas, [...path, name])]);
}

/** @param {string} method @param {Record<string, string>} values */
function curl(method, { path = "", body }) {
  /** @param {string} text */
  const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;
  return [
    `curl -X ${method}`, session.token && '-H "Authorization: Bearer $CARILLON_TOKEN"', quoted(new URL(`.${path}`, location.href).href),
    body && `-d ${quoted(body.replace(/\n\s*/g, ""))}`,
  ].filter(Boolean).join(" ");
}
