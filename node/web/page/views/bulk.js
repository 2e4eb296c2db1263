// Jobs that change all timers that match a filter.

import { ask } from "../api.js";
import { h, live } from "../dom.js";
import { ago, count, counted, relative } from "../format.js";
import { badge, button, card, choice, field, form, heading, sure, table, tell, time, valuesOf } from "../parts.js";
import { filterFields, filterOf } from "./timers.js";

/** @typedef {import("../api.js").Json} Json */

const ACTIONS = { pause: "pause", resume: "resume", move: "move", fire: "fire", cancel: "cancel", redrive: "redrive" };
/** @type {Record<string, string>} */
const TONES = { running: "warn", undoing: "warn", done: "good" };

/** @param {Record<string, string>} params */
export default function bulk(params) {
  /** @param {string} text @param {string} call @param {Json} job @returns {HTMLElement} */
  const order = (text, call, { name }) => button(text, () => ask(call, { name }).then(jobs.refresh));
  const jobs = live(async () => card("Jobs in the last hour", table((await ask("jobs/list")).jobs ?? [], {
    Job: (j) => [h("b", {}, j.action), " ", j.selection, h("small.block", {}, j.name), h("code.error", {}, j.refusal),
      h("small.block", {}, j.warnings?.join(". "))],
    State: (j) => badge(j.state, TONES[j.state]),
    Progress: (j) => (j.state.startsWith("undo") ? progress(j.undone, j.changed) : progress(j.changed, j.planned)),
    Started: (j) => time(j.started, ago),
    Actions: (j) => [h("div", {}, j.state === "running" && order("Stop", "jobs/stop", j)), // each in its own place: one must not turn into the other
      h("div", {}, ["done", "stopped"].includes(j.state) && j.undoUntil && order("Undo", "jobs/undo", j))],
  }, "No jobs.")), 1000);
  const [action, by] = [choice("Action", "action", ACTIONS), field("Move by", "by", { value: "1h" })];
  by.hidden = true;
  action.onchange = () => (by.hidden = valuesOf(action).action !== "move");
  return [
    heading("Bulk jobs", "Change all timers that match a filter. You see the count first, and can undo a job for one hour."),
    card("", form("stack", (values) => planAndRun(values).then(jobs.refresh),
      h("div.filters", {}, filterFields(params)), h("div.filters", {}, action, by, h("button.primary", {}, "Plan")))),
    jobs,
  ];
}

/** @param {string} value @param {string} max */
const progress = (value = "0", max = "0") => [`${count(value)} of ${count(max)}`, h("progress", { value, max })];

/** @param {Record<string, string>} values */
async function planAndRun(values) {
  const [{ action, prefix }, filter] = [values, filterOf(values)];
  const job = { action, prefix, filter, all: !prefix && !filter, by: action === "move" ? values.by : undefined };
  const plan = await ask("jobs/plan", job);
  const what = `${job.all ? "all " : ""}${counted(plan.count, "timer")}`;
  const first = plan.firstDue ? ` The first, ${plan.firstId}, is due ${relative(plan.firstDue)}.` : "";
  if (!plan.count) tell("No timers match.", "warn");
  else if (await sure(`This would ${action} ${what}.${first}`, "Run it")) await ask("jobs/start", job);
}
