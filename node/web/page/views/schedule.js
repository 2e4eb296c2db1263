// A new timer, with its due times shown before it is scheduled.

import { ask, call, instantOf, labelsOf, localZone, session } from "../api.js";
import { h, live } from "../dom.js";
import { exactSpan, relative } from "../format.js";
import { card, choice, empty, field, form, heading, time, to, valuesOf } from "../parts.js";
import { isWebhook } from "./queues.js";

/** @typedef {import("../api.js").Json} Json */

const POLICIES = {
  fail: "fail",
  replace: "replace the existing timer",
  keep: "keep the existing timer",
  touch: "touch: postpone it to this delay",
  apply: "apply: update a recurring timer",
};
const DIALECTS = { "": "default", cron: "cron", spring: "Spring", quartz: "Quartz", aws: "AWS" };
const KINDS = { in: "once, after a delay", at: "once, at a time", every: "at a fixed interval", period: "at a calendar period", cron: "by a cron expression" };
/** @type {Record<string, string>} */
const EXAMPLES = { in: "5s", at: `${new Date().getFullYear() + 1}-01-31 08:00`, every: "1h30m", period: "1mo", cron: "0 9 * * 1-5" };

/** The label and an example of each field of the retry policy. */
const RETRY = {
  maxAttempts: ["Most attempts", "such as 5"],
  lease: ["Lease", "30s"],
  initialBackoff: ["First back-off", "1s"],
  maxBackoff: ["Longest back-off", "5m"],
};

/**
 * The fields that say what is kept of a timer's runs, and who hears of failures.
 * @param {Json} timer
 */
export const monitoringFields = ({ keepRuns, succeedWithin, notify } = {}) => [
  h("div.pair", {},
    field("Runs to keep", "keepRuns", { type: "number", min: 0, max: 100, value: keepRuns, placeholder: "0 to 100" }),
    field("Succeed within", "succeedWithin", { value: exactSpan(succeedWithin), placeholder: "such as 1h" })),
  field("Notify a queue or a URL, or “none”", "notify", { value: notify, placeholder: "the namespace's default" }),
];

export default function schedule() {
  const kind = choice("When", "kind", KINDS);
  const when = field("Time or rule", "when", { value: EXAMPLES.in, required: true });
  const repeating = h("div.pair", { hidden: true }, field("Time zone", "zone", { value: localZone, list: "zones" }),
    field("Start", "start", { placeholder: "now" }), field("Skip these days", "except", { placeholder: "2030-05-01, holidays" }));
  const dialect = h("div.pair", { hidden: true }, choice("Cron dialect", "dialect", DIALECTS));
  const taken = choice("If the ID already exists", "ifExists", POLICIES);
  const touching = h("div.pair", { hidden: true }, field("Maximum wait after the first touch", "maxWait", { placeholder: "1d" }),
    choice("Keep the payload of", "keep", { last: "the last touch", first: "the first touch" }));
  taken.onchange = () => (touching.hidden = valuesOf(taken).ifExists !== "touch");
  const zones = /** @type {string[]} */ (/** @type {any} */ (Intl).supportedValuesOf("timeZone"));
  const fields = form("stack", submit,
    field("ID", "id", { value: `hello-${Math.random().toString(36).slice(2, 6)}`, required: true }),
    h("div.pair", {}, kind, when), dialect, repeating, h("datalist", { id: "zones" }, zones.map((value) => h("option", { value }))),
    field("Queue name or webhook URL", "target", { value: "demo", required: true }),
    field("Payload", "text", { rows: 3 }, "textarea"),
    h("div.pair", {}, field("Labels", "labels", { placeholder: "customer=7" }), field("Key, for per-key limits", "key")),
    taken, touching,
    h("h2", {}, "Retries and priority"),
    h("div.filters", {}, Object.entries(RETRY).map(([name, [label, placeholder]]) => field(label, name, { placeholder })),
      field("Priority, 0 to 9", "priority", { type: "number", min: 0, max: 9, placeholder: "0" })),
    h("h2", {}, "Runs and notices"),
    monitoringFields(),
    h("button.primary", {}, "Schedule"));
  const times = live(() => preview(valuesOf(fields)));
  kind.onchange = () => {
    const chosen = valuesOf(fields).kind;
    /** @type {HTMLInputElement} */ (when.lastChild).value = EXAMPLES[chosen];
    repeating.hidden = chosen === "in" || chosen === "at";
    dialect.hidden = chosen !== "cron";
  };
  fields.oninput = fields.onchange = times.refresh;
  return [heading("New timer", `In the namespace ${session.namespace}.`), h("div.halves.last-first", {}, card("", fields), card("Due times", times))];
}

/** @param {Record<string, string>} values @returns {Json} */
function timing({ kind, when, zone, start, except, dialect }) {
  const repeat = { [kind]: when, zone, except, start: instantOf(start, zone), ...(kind === "cron" && dialect && { dialect }) };
  return { in: { delay: when }, at: { due: instantOf(when) } }[kind] ?? { repeat };
}

/**
 * Writes a duration so that it is one as an instant too: there, a bare number is Unix time and 0:05:00 is refused.
 * @param {string} delay
 */
const fromNow = (delay) => delay.replace(/^[\d.]+$/, "$&s").replace(/^(\d+):([0-5]\d):([0-5]\d[\d.]*)$/, "$1h$2m$3s");

/**
 * The node reads the time, as it will for the timer. A one-off timer is previewed as a rule that starts and ends at its due time.
 * @param {Record<string, string>} values
 */
async function preview(values) {
  if (!values.when) return empty(`Enter a time, such as ${EXAMPLES[values.kind]}.`);
  const { repeat, delay, due } = timing(values);
  const start = due ?? fromNow(delay ?? "");
  const { times = [], warnings = [], description } = await ask("timers/preview", { repeat: repeat ?? { every: "1d", start, end: start }, count: 6 });
  if (!times.length) return empty(repeat ? "Never." : "Now, because that time has passed.");
  return [warnings.map((/** @type {string} */ text) => h("p.health.warn", {}, text)),
    repeat && description && h("p", {}, `Due ${description}.`), h("ol.story", {}, times.map((/** @type {Json} */ t) => h("li", {},
    repeat ? [`${t.weekday?.slice(0, 3) ?? ""} ${t.local.slice(0, 19).replace("T", " ")} ${t.zoneName} `, h("small", {}, relative(t.due))] : time(t.due),
    repeat && t.notes?.map((/** @type {string} */ note) => h("p.quiet", {}, note)))))];
}

/** @param {Record<string, string>} values */
async function submit(values) {
  const { id, target, text, key, ifExists, priority, keepRuns, succeedWithin, notify } = values;
  const { namespace } = session;
  const timer = {
    namespace, id, text, key, priority, keepRuns, succeedWithin, notify,
    labels: labelsOf(values.labels),
    retry: Object.fromEntries(Object.keys(RETRY).map((name) => [name, values[name]])),
    [isWebhook(target) ? "webhook" : "queue"]: target,
  };
  const touch = ifExists === "touch" && { maxWait: values.maxWait, keepFirst: values.keep === "first" };
  await call("timers/schedule", { timer: { ...timer, ...timing(values) }, ifExists, ...touch });
  location.assign(to("timer", { namespace, id }));
}
