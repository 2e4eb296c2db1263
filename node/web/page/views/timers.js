// Finds unfinished timers by ID, label, queue, state and time.

import { ask, instantOf, labelsOf, sortsByTime } from "../api.js";
import { h, live } from "../dom.js";
import { PAGE_ROWS, pager } from "../pager.js";
import { card, choice, field, heading, searchForm, table, tabs, tags, timerLink, to } from "../parts.js";
import { cause, failureCount, nextDue, stateBadges, target } from "../status.js";

/** @typedef {import("../api.js").Json} Json */

const MOST_CALLS = 20;
/**
 * The contract has fields of their own for these, but a user looks for them among the states.
 * @type {Record<string, Json>}
 */
export const CONDITIONS = {
  "failing or missed": { failing: true, missed: true },
  failing: { failing: true },
  missed: { missed: true },
};
const STATES = [...Object.keys(CONDITIONS), "pending", "firing", "paused"];

/** @param {Record<string, string>} params */
export default function timers(params) {
  const found = live(() => find(params), 0);
  const { cursor: _cursor, skipped: _skipped, sort, ...selection } = params;
  const [order, otherOrder, otherSort] = sort === "id" ? ["ID", "due time", ""] : ["due time", "ID", "id"];
  return [
    heading("Timers", `Sorted by ${order}.`,
      timerTabs(Object.hasOwn(CONDITIONS, params.state) ? "Failing" : "Unfinished"),
      h("a.button", { href: to("timers", { ...selection, sort: otherSort }) }, `Sort by ${otherOrder}`),
      h("a.button", { href: to("bulk", selection) }, "Change all matches")),
    searchForm("timers", found.refresh, filterFields(params), h("input", { type: "hidden", name: "sort", value: sort })),
    found,
  ];
}

/** @param {string} current */
export const timerTabs = (current) =>
  tabs({ Unfinished: to("timers"), Failing: to("timers", { state: "failing or missed" }), Finished: to("finished") }, current);

/** @param {Record<string, string>} params */
export const stateChoice = (params) =>
  choice("State", "state", { "": "any", ...Object.fromEntries(STATES.map((state) => [state, state])) }, params.state);

/** @param {Record<string, string>} params @param {string} label @param {string} name @param {string} placeholder */
export const filterField = (params, label, name, placeholder) => field(label, name, { value: params[name], placeholder });

/** @param {Record<string, string>} params */
export const filterFields = (params) => [
  filterField(params, "ID contains", "search", "order-42"),
  filterField(params, "ID starts with", "prefix", "invoice/"),
  filterField(params, "Labels", "labels", "customer=7"),
  filterField(params, "Queue", "queue", "any"),
  stateChoice(params),
  filterField(params, "Due from", "from", "2030-01-31"),
  filterField(params, "Due before", "before", "2h"),
];

/**
 * What those fields say, but for the prefix; undefined if nothing.
 * @param {Record<string, string>} values @returns {Json | undefined}
 */
export function filterOf({ search, queue, labels, state, from, before }) {
  if (![search, queue, labels, state, from, before].some(Boolean)) return undefined;
  const states = Object.hasOwn(CONDITIONS, state) ? CONDITIONS[state] : state && { states: [state] };
  return { search, queue, labels: labelsOf(labels), ...states, dueFrom: instantOf(from), dueBefore: instantOf(before) };
}

/**
 * A call in the order of IDs looks at a bounded number of timers, so with a filter it takes several to fill a page.
 * @param {Json} selection @param {string} [cursor] @returns {Promise<Json>}
 */
async function pageByID(selection, cursor) {
  const timers = [];
  for (let calls = 0; calls < MOST_CALLS && timers.length < PAGE_ROWS && (cursor || !calls); calls++) {
    /** @type {Json} */
    const page = await ask("timers/list", { ...selection, cursor, limit: PAGE_ROWS - timers.length });
    timers.push(...(page.timers ?? []));
    cursor = page.nextCursor;
  }
  return { timers, nextCursor: cursor, total: (await ask("timers/count", selection)).count };
}

/**
 * The finished timer whose whole ID is all that was asked for, if there is one.
 * @param {Record<string, string>} params @returns {Promise<Json[]>}
 */
async function finishedMatch({ search, prefix, sort: _sort, ...others }) {
  if (Boolean(search) === Boolean(prefix) || Object.keys(others).length) return [];
  const { timer } = await ask("timers/get", { id: search ?? prefix }).catch(() => ({ timer: undefined }));
  return timer?.finished ? [timer] : [];
}

/** @param {Record<string, string>} params */
async function find(params) {
  const { prefix, cursor, sort, state } = params;
  const selection = { prefix, filter: filterOf(params) };
  const byDue = sort !== "id" && await sortsByTime();
  const { timers = [], total = 0, nextCursor } = byDue
    ? await ask("timers/list", { ...selection, sort: "due", cursor, limit: PAGE_ROWS })
    : await pageByID(selection, cursor);
  const finished = await finishedMatch(params);
  /** @type {Json[]} */
  const rows = [...finished, ...timers];
  const page = { noun: "timer", rows: timers.length, total: Number(total) + finished.length, nextCursor };
  const pages = () => pager("timers", params, page);
  const remark = sort !== "id" && !byDue && h("p.health.info", {}, "Until the upgrade is finalized, timers are sorted by ID.");
  const none = Object.hasOwn(CONDITIONS, state) ? `No ${state} timers match.`
    : "No timers match. A complete ID also finds a timer that finished recently.";
  return [remark, pages(), card("", table(rows, {
    ID: (t) => [timerLink(t.timer.id), h("div", {}, tags(t.timer.labels))],
    State: (t) => [stateBadges(t), t.failing && h("small.block", {}, failureCount(t))],
    "Next due": nextDue,
    Target: (t) => target(t.timer),
    ...(rows.some(cause) && { Cause: cause }),
  }, nextCursor ? "No matches yet. The next page continues the search." : none)), rows.length > 10 && pages()];
}
