// One queue: its depth, its failures, its workers, its limits and its pause.

import { ask, session } from "../api.js";
import { h, live } from "../dom.js";
import { count, span } from "../format.js";
import { badge, button, card, field, figure, form, heading, time, to } from "../parts.js";
import { settingsForm } from "../settings.js";
import { isWebhook, lacksWorker, queuesWithWorkers } from "./queues.js";
import { workerTable } from "./workers.js";

/** @typedef {import("../api.js").Json} Json */

/** @type {Record<string, import("../settings.js").Setting>} */
const LIMITS = {
  concurrency: { label: "Most deliveries in flight", unset: "no limit", kind: "number" },
  rate: { label: "Rate, such as 100/m", unset: "no limit", kind: "rate" },
  perKeyConcurrency: { label: "Most in flight per key", unset: "no limit", kind: "number" },
  perKeyRate: { label: "Rate per key, such as 5/s", unset: "no limit", kind: "rate" },
};

/** @param {Record<string, string>} params */
export default function queue({ name }) {
  /** @returns {Promise<Json>} */
  const read = async () => (await queuesWithWorkers()).find((/** @type {Json} */ q) => q.name === name) ?? {};
  /** @param {string} call @param {Json} request @returns {Promise<void>} */
  const change = (call, request = {}) => ask(call, { queue: name, ...request }).then(state.refresh);
  const state = live(async () => {
    const q = await read();
    const pause = form("filters.wide", (values) => change("queues/pause", values),
      field("Pause for", "for", { placeholder: "until resumed" }), h("button", {}, "Pause"));
    return [figures(name, q), card("Pause", h("div.stack", {},
      h("p", {}, q.paused ? badge("paused", "warn") : badge("delivering", "good"),
        q.pausedUntil && [" until ", time(q.pausedUntil)]),
      q.paused ? button("Resume", () => change("queues/resume"), "primary") : pause))];
  });
  /** @param {Json} settings */
  const save = (settings) => change("queues/set", { settings });
  return [
    heading(name, `A queue in the namespace ${session.namespace}.`,
      h("a.button", { href: to("timers", { queue: name }) }, "Show timers")),
    state,
    live(async () => card("", settingsForm({ Limits: LIMITS }, (await read()).settings ?? {}, save)), 0),
    !isWebhook(name) && live(async () => card("Workers", await workerTable(name))),
  ];
}

/** @param {string} queue @param {Json} q */
function figures(queue, q) {
  const failures = to("timers", { queue, state: q.missed && !q.failing ? "missed" : "failing" });
  return h("div.figures", {},
    figure("Timers", count(q.timers), `${count(q.inFlight)} in flight`, { href: to("timers", { queue }) }),
    figure("Ready", count(q.ready), q.ready ? `overdue by ${span(q.overdue)}` : "no backlog",
      { tone: lacksWorker(q) ? "warn" : "" }),
    figure("Failing", count(q.failing), `${count(q.missed)} missed`,
      { href: failures, tone: q.failing || q.missed ? "bad" : "" }),
    figure("Dead letters", count(q.dead), "wait for a decision",
      { href: to("dead", { queue }), tone: q.dead ? "bad" : "" }));
}
