// Whether all is well, what fails and why, and what the cluster has done in the last minutes.

import { ask, call, listQueues, session, sortsByTime } from "../api.js";
import { lines } from "../chart.js";
import { h, live, SCANNING } from "../dom.js";
import { count, counted, local, short, span, sum } from "../format.js";
import { card, cardWith, figure, heading, tabs, timerLink, to } from "../parts.js";
import { cause, stateBadges } from "../status.js";
import { health } from "./cluster.js";
import { errorGroups } from "./dead.js";
import { dueChart, forecast } from "./due.js";
import { otherNamespaces } from "./other-namespaces.js";
import { lacksWorker, queuesWithWorkers, queueTable } from "./queues.js";
import { CONDITIONS } from "./timers.js";

/** @typedef {import("../api.js").Json} Json */

/**
 * The step of each period of the graphs.
 * @type {Record<string, string>}
 */
const PERIODS = { "5m": "5s", "1h": "60s" };
const MOST_FAILING = 3;
const MOST_GROUPS = 4;
const SEARCH_EVERY_MS = 15000;

/** @param {Record<string, string>} params */
export default function overview(params) {
  const period = Object.hasOwn(PERIODS, params.period) ? params.period : "5m";
  const periods = Object.fromEntries(Object.keys(PERIODS).map((period) => [period, to("overview", { period })]));
  const failures = live(failureCards, 0);
  let shown = { alarms: "", at: -Infinity };

  /**
   * A search for failures looks at all timers, so it is repeated slowly. It is repeated at once when a kind of
   * failure comes or goes.
   * @param {Json[]} queues
   */
  function followFailures(queues) {
    const alarms = String(["failing", "missed", "dead"].map((field) => total(queues, field) > 0));
    if (alarms === shown.alarms && performance.now() - shown.at < SEARCH_EVERY_MS) return;
    if (shown.alarms) failures.refresh();
    shown = { alarms, at: performance.now() };
  }

  return [
    heading("Overview", `The namespace ${session.namespace}. The health and the graphs are those of the whole cluster.`,
      tabs(periods, period), h("a.button.primary", { href: to("schedule") }, "New timer")),
    live(async () => {
      const [status, { nodes }] = await Promise.all([call("cluster/status"), call("cluster/vitals")]);
      return health(status, nodes);
    }),
    live(async () => {
      const queues = await queuesWithWorkers();
      followFailures(queues);
      return figures(queues);
    }),
    failures,
    otherNamespaces(),
    live(() => graphs(PERIODS[period]), 2500),
    live(async () => card("Due in the next hour", dueChart(await forecast("minute"))), 10000, SCANNING),
    live(async () => card("Queues with the longest backlog", queueTable(await queuesWithWorkers(), 5)), 5000),
  ];
}

/** @param {Json[]} queues @param {string} field */
const total = (queues, field) => sum(queues.map((q) => q[field]));

/** @param {Json[]} queues */
function figures(queues) {
  const [ready, failing, missed, dead] = ["ready", "failing", "missed", "dead"].map((field) => total(queues, field));
  const unattended = queues.filter(lacksWorker).length;
  const longestWait = queues.reduce((most, q) => Math.max(most, parseFloat(q.overdue ?? "0")), 0);
  const backlog = ready ? `the oldest for ${span(longestWait)}` : "due, but not yet delivered";
  return h("div.figures", {},
    figure("Overdue", count(ready), unattended ? `${counted(unattended, "queue")} without a worker` : backlog,
      { href: to("queues"), tone: unattended ? "warn" : "" }),
    figure("Failing", count(failing), `of ${counted(total(queues, "timers"), "timer")}`,
      { href: to("timers", { state: "failing" }), tone: failing ? "bad" : "" }),
    figure("Missed", count(missed), "did not succeed in time",
      { href: to("timers", { state: "missed" }), tone: missed ? "bad" : "" }),
    figure("Dead letters", count(dead), "wait for a decision", { href: to("dead"), tone: dead ? "bad" : "" }));
}

async function failureCards() {
  const queues = await listQueues().catch(() => []); // the figures above tell why
  if (!queues.length || !await sortsByTime()) return false;
  const [unwell, letters] = await Promise.all([
    total(queues, "failing") + total(queues, "missed") > 0 && failingTimers(),
    total(queues, "dead") > 0 && ask("deliveries/listDeadLetters", { newestFirst: true, groupErrors: true, limit: 1 }),
  ]);
  const cards = [
    unwell && unwell.total && cardWith("Failing and missed timers",
      h("a", { href: to("timers", { state: "failing or missed" }) }, `Show all ${count(unwell.total)}`),
      h("ul.entries", {}, unwell.timers.map(failingEntry))),
    letters && letters.groups && cardWith("Dead letters by error",
      h("a", { href: to("dead") }, `Show all ${count(letters.total)}`),
      errorGroups(letters.groups.slice(0, MOST_GROUPS), {})),
  ];
  return cards.some(Boolean) && h("div.halves", {}, cards);
}

/** @param {Json} status */
const failingEntry = (status) =>
  h("li", {}, h("div.row.spread", {}, timerLink(status.timer.id), stateBadges(status)), cause(status));

/**
 * Schedules come first: there are few of them, and they would hide among many retries.
 * @returns {Promise<Json>}
 */
async function failingTimers() {
  const [schedules, all] = await Promise.all([true, false].map((recurring) =>
    ask("timers/list", { filter: { ...CONDITIONS["failing or missed"], recurring }, sort: "due", limit: MOST_FAILING })));
  const byID = new Map([...schedules.timers ?? [], ...all.timers ?? []].map((status) => [status.timer.id, status]));
  return { timers: [...byID.values()].slice(0, MOST_FAILING), total: all.total };
}

/** @param {string} step */
async function graphs(step) {
  const history = await call("cluster/history", { step });
  /** @type {Json[]} */
  const activities = history.steps;
  const steps = activities.map((_, i) => local(Date.parse(history.start) + (i + 1) * parseFloat(step) * 1000).slice(11, 19));
  /** @param {string} name @param {string} field */
  const rate = (name, field) => ({ name, values: activities.map((a) => (a.nodes ? a[field] ?? 0 : undefined)) });
  /** @param {string} name @param {string} field */
  const lateness = (name, field) => ({ name, values: activities.map((a) => a[field] && parseFloat(a[field])) });
  const { latenessMedian, latenessP99 } = history.overall;
  const deliveries = h("small", {}, h("b", {}, short(activities.at(-1)?.deliveriesPerSecond ?? 0)), " deliveries now");
  const typical = h("small", {}, latenessMedian
    ? ["median ", h("b", {}, span(latenessMedian)), ", 99 % within ", h("b", {}, span(latenessP99))]
    : "nothing was delivered");
  return [
    h("div.halves", {},
      cardWith("Rates per second", deliveries, lines({ steps, show: short, least: 2, series: [
        rate("deliveries", "deliveriesPerSecond"), rate("writes", "writesPerSecond"), rate("retries", "retriesPerSecond"),
      ] })),
      cardWith("Lateness", typical, lines({ steps, show: span, least: 0.001, series: [
        lateness("median", "latenessMedian"), lateness("99 %", "latenessP99"),
      ] }))),
    history.silent && h("small", {}, `The graphs lack the figures of ${history.silent.join(", ")}, which did not answer.`),
  ];
}
