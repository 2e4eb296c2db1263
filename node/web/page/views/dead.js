// Dead letters: grouped by error, searchable, and with redrive and purge for one, some or all.

import { ask, listQueues, session, sortsByTime } from "../api.js";
import { h, live, update } from "../dom.js";
import { count, counted, relative, sum } from "../format.js";
import { PAGE_ROWS, pager } from "../pager.js";
import { button, card, cardWith, excerpt, heading, searchForm, sure, table, tell, time, to } from "../parts.js";
import { target } from "../status.js";
import { filterField } from "./timers.js";

/** @typedef {import("../api.js").Json} Json */
/** @typedef {"redrive" | "purge"} Verb */

/** @param {Record<string, string>} params */
export default function dead(params) {
  const { queue, search, group } = params;
  const matching = { queue, search, errorGroup: group };
  const list = live(() => find(params, change), 0);
  list.onchange = (event) => followSelection(list, /** @type {HTMLInputElement} */ (event.target));

  /** @returns {Promise<void>} */
  async function reload() {
    await list.refresh();
    boxesOf(list).forEach((box) => (box.checked = false)); // other letters have moved into their rows
    followSelection(list);
  }

  /** @param {Verb} verb @param {Json} which @returns {Promise<void>} */
  async function change(verb, which) {
    await changeLetters(verb, which, list);
    await reload();
  }

  /** @param {Verb} verb */
  async function changeAll(verb) {
    const scope = queue || search || group ? "that match" : `of the namespace ${session.namespace}`;
    const what = `all dead letters ${scope} (${count(await countLetters(matching))} now)`;
    if (list.isConnected && await confirmChange(verb, what)) await change(verb, matching);
  }

  return [
    heading("Dead letters", "Timers that ran out of attempts, or that a worker refused. Redrive retries them; purge deletes them.",
      button("Redrive all", () => changeAll("redrive")), button("Purge all", () => changeAll("purge"), "danger")),
    searchForm("dead", reload,
      filterField(params, "ID or error", "search", "timeout"), filterField(params, "Queue", "queue", "any")),
    list,
  ];
}

/** @param {Json} matching */
async function countLetters(matching) {
  const request = { ...matching, newestFirst: true, limit: 1 };
  if (await sortsByTime()) return (await ask("deliveries/listDeadLetters", request)).total;
  return sum((await listQueues()).filter((q) => !matching.queue || q.name === matching.queue).map((q) => q.dead));
}

/** @param {Verb} verb @param {string} what */
export const confirmChange = (verb, what) =>
  (verb === "purge" ? sure(`Delete ${what} permanently?`, "Purge") : sure(`Deliver ${what} again?`, "Redrive"));

/**
 * Redrives or purges dead letters, and tells how that went. It stops when the view is left.
 * @param {Verb} verb @param {Json} which keys, or what all of them must match @param {HTMLElement} view
 */
export async function changeLetters(verb, which, view) {
  const past = verb === "purge" ? "purged" : "redriven";
  let done = 0;
  let answer;
  do {
    answer = await ask(`deliveries/${verb}`, which);
    done += Number(answer[past] ?? 0);
  } while (answer.more && answer[past] && view.isConnected);
  const { failed } = answer;
  if (failed) tell(`${count(done)} ${past}; ${failed.length} failed: ${failed[0].error.message}`, "bad");
  else tell(`${count(done)} ${past}.`);
  listQueues().catch(() => {}); // only for the count in the menu
}

/** @param {Record<string, string>} params @param {(verb: Verb, which: Json) => Promise<void>} change */
async function find(params, change) {
  const { queue, search, group, cursor } = params;
  const newestFirst = await sortsByTime();
  const request = { queue, search, newestFirst, groupErrors: newestFirst };
  const [page, unnarrowed] = await Promise.all([
    ask("deliveries/listDeadLetters", { ...request, errorGroup: group, cursor, limit: PAGE_ROWS }),
    group && ask("deliveries/listDeadLetters", { ...request, limit: 1 }), // the other groups stay on offer
  ]);
  const { letters = [], nextCursor } = page;
  const { groups } = unnarrowed || page;
  const total = newestFirst ? page.total ?? 0 : await countLetters({ queue });
  const pages = () => pager("dead", params, { noun: "dead letter", rows: letters.length, total, nextCursor });
  const allErrors = group && h("a", { href: to("dead", { queue, search }) }, "Show all errors");
  return [
    (groups || group) && cardWith("By error", allErrors, h("div.scroll.low", {}, errorGroups(groups ?? [], params))),
    pages(),
    card("", letters.length > 0 && selectionBar(change), table(letters, {
      Timer: ({ key, timer: { id } }) => h("label", {},
        h("input", { type: "checkbox", value: key, "aria-label": `Select ${id}` }),
        h("a.name", { href: to("timer", { id, letter: key }), title: id }, id)),
      "Last error": (l) => excerpt(l.lastError),
      Target: (l) => target(l.timer),
      "#Attempts": (l) => count(l.attempts),
      "Dead since": (l) => time(l.died),
      "#Actions": (l) => button("Redrive", () => change("redrive", { keys: [l.key] })),
    }, queue || search || group ? "No dead letters match." : "No dead letters.")),
    letters.length > 10 && pages(),
  ];
}

/**
 * Each group links to its letters.
 * @param {Json[]} groups @param {Record<string, string>} params
 */
export const errorGroups = (groups, { queue, search, group }) => h("div.groups", {}, groups.map((g) =>
  h("a", { href: to("dead", { queue, search, group: g.name }), "aria-current": g.name === group },
    h("b", {}, count(g.count)),
    h("code.excerpt.error", { title: g.name }, g.name),
    h("small.whole", {}, relative(g.lastDied)))));

/** @param {Element} view */
const boxesOf = (view) => /** @type {HTMLInputElement[]} */ ([...view.querySelectorAll("td [type=checkbox]")]);

/** @param {(verb: Verb, which: Json) => Promise<void>} change */
function selectionBar(change) {
  /** @param {Verb} verb */
  async function changeSelected(verb) {
    const keys = boxesOf(document.body).filter((box) => box.checked).map((box) => box.value);
    if (!keys.length) return; // to the node, no keys mean all
    if (verb === "redrive" || await confirmChange(verb, counted(keys.length, "dead letter"))) await change(verb, { keys });
  }
  const buttons = [
    button("Redrive selected", () => changeSelected("redrive")),
    button("Purge selected", () => changeSelected("purge"), "danger"),
  ];
  buttons.forEach((b) => b.toggleAttribute("disabled"));
  return h("div.row.spread.selection", {},
    h("label.row", {}, h("input", { type: "checkbox", name: "page" }), h("span", {}, "Select this page")),
    h("div.row", {}, buttons));
}

/**
 * Keeps the bar above the table in step with the boxes.
 * @param {Element} view @param {HTMLInputElement} [changed]
 */
function followSelection(view, changed) {
  const page = /** @type {HTMLInputElement | null} */ (view.querySelector(".selection input"));
  if (!page) return;
  const boxes = boxesOf(view);
  if (changed === page) boxes.forEach((box) => (box.checked = page.checked));
  const selected = boxes.filter((box) => box.checked).length;
  page.checked = selected === boxes.length;
  page.indeterminate = selected > 0 && !page.checked;
  update(/** @type {Element} */ (page.nextElementSibling), selected ? `${selected} selected` : "Select this page");
  view.querySelectorAll(".selection button").forEach((b) => b.toggleAttribute("disabled", !selected));
}
