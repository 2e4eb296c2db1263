// The dead letters and the notices on a timer's page.

import { ask, sortsByTime } from "../api.js";
import { h } from "../dom.js";
import { counted, word } from "../format.js";
import { badge, button, card, cardWith, empty, facts, time, to } from "../parts.js";
import { payload, stateBadges } from "../status.js";
import { changeLetters, confirmChange } from "./dead.js";

/** @typedef {import("../api.js").Json} Json */

const MOST_PAGES = 10;
const MOST_NOTICES = 8;
const SEARCH_EVERY_MS = 15000;

/**
 * These searches cost far more than reading the timer. They are repeated slowly, or when something has happened to it.
 * @template T @param {(status: Json) => Promise<T>} search
 */
function throttled(search) {
  /** @type {{key: string, at: number, found: T} | undefined} */
  let last;
  /** @param {Json} status */
  async function find(status) {
    const key = JSON.stringify([status.finished, status.deadRuns, status.failing, status.missed?.at, status.timer.notify]);
    if (last?.key === key && performance.now() - last.at < SEARCH_EVERY_MS) return last.found;
    const found = await search(status);
    last = { key, at: performance.now(), found };
    return found;
  }
  return { find, forget: () => (last = undefined) };
}

/**
 * The newest dead letter with exactly this ID. A search also finds longer IDs, so it may not be on the first page.
 * @param {string} id @param {Json} status @returns {Promise<Json | undefined>}
 */
async function findLetter(id, { state, deadRuns }) {
  const request = await sortsByTime() ? { search: id, newestFirst: true } : {};
  const pages = word(state) === "dead" || deadRuns ? MOST_PAGES : 1; // else only an earlier timer with this ID can have one
  let cursor = "";
  for (let page = 0; page < pages && (cursor || !page); page++) {
    const { letters = [], nextCursor } = await ask("deliveries/listDeadLetters", { ...request, cursor, limit: pages > 1 ? 1000 : 100 });
    const letter = letters.find((/** @type {Json} */ l) => l.timer.id === id);
    if (letter) return letter;
    cursor = nextCursor;
  }
  return undefined;
}

/**
 * Returns what shows the timer's dead letter.
 * @param {string} id @param {HTMLElement} view @param {() => unknown} changed
 */
export function deadLetters(id, view, changed) {
  const search = throttled((status) => findLetter(id, status).catch(() => undefined)); // a token for a prefix may not list them
  /** @param {import("./dead.js").Verb} verb @param {string} key */
  async function change(verb, key) {
    await changeLetters(verb, { keys: [key] }, view);
    search.forget();
    changed();
  }
  return async (/** @type {Json} */ status) => {
    const letter = await search.find(status);
    const isDead = word(status.state) === "dead";
    const all = h("a", { href: to("dead", { search: id }) }, "Search the dead letters");
    if (!letter) return isDead && h("section.health.bad", {}, h("strong", {}, "Dead"), all, status.lastError && h("pre.error", {}, status.lastError));
    const purge = async () => await confirmChange("purge", `the dead letter of ${id}`) && change("purge", letter.key);
    const buttons = h("div.row", {}, !isDead && all, button("Redrive", () => change("redrive", letter.key), "primary"), button("Purge", purge, "danger"));
    const why = word(letter.reason) === "refused" ? "its consumer refused it" : "it ran out of attempts";
    return cardWith(isDead ? "Dead letter" : "Newest dead letter with this ID", buttons, facts({
      Died: [time(letter.died), h("small.block", {}, `after ${counted(letter.attempts, "attempt")}: ${why}`)],
      "Last error": letter.lastError && h("pre.error", {}, letter.lastError),
      Payload: isDead && payload(letter),
    }));
  };
}

/**
 * A notice lies on the shard of its timer, so its ID begins with the timer's hash tag.
 * @param {string} id
 */
const noticePrefix = (id) => (/^[^{]*\{[^}]+\}/.test(id) ? `${id}/` : `{${id}}/`);

/** @param {Json} status */
const noticeKind = ({ timer }) => /\/(dead|failing|missed|recovered)@\d+$/.exec(timer.id)?.[1];

/** @param {string} id */
async function findNotices(id) {
  const request = { prefix: noticePrefix(id), limit: 100 };
  const [open, finished] = await Promise.all([ask("timers/list", request), ask("timers/listFinished", request)]);
  /** @type {Json[]} */
  const found = [...(open.timers ?? []), ...(finished.timers ?? [])].filter(noticeKind);
  found.sort((a, b) => Date.parse(b.timer.due) - Date.parse(a.timer.due));
  return { found, retention: finished.retention };
}

/**
 * Returns what shows the timer's notices.
 * @param {string} id
 */
export function notices(id) {
  const search = throttled(() => findNotices(id).catch((error) => ({ found: [], retention: "", problem: error.message })));
  return async (/** @type {Json} */ status) => {
    const { notify } = status.timer;
    if (!notify || notify === "none") return false;
    /** @type {{found: Json[], retention?: string, problem?: string}} */
    const { found, retention, problem } = await search.find(status);
    if (problem) return card("Notices", empty(problem));
    return card("Notices",
      h("ul.entries", {}, found.slice(0, MOST_NOTICES).map((notice) => h("li", {}, h("div.row.spread", {},
        h("a", { href: to("timer", { id: notice.timer.id }) }, badge(noticeKind(notice) ?? "", noticeKind(notice) === "recovered" ? "good" : "bad")),
        time(notice.timer.due), word(notice.state) === "fired" ? badge("delivered") : stateBadges(notice))))),
      !found.length && h("p.quiet", {}, retention ? "None so far." : "None is waiting."),
      !retention && h("small.block", {}, "Delivered notices are listed only if the namespace has a retention."));
  };
}
