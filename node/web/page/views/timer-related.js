// The dead letter and the notices on a timer's page.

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
/** What follows the prefix in the ID of a notice. */
const NOTICE_NAME = /^(dead|failing|missed|recovered)@\d+$/;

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
 * The dead letter with a key, or else the newest with an ID. A search also finds longer IDs, so it may take several pages.
 * @param {{id: string, key?: string}} wanted @returns {Promise<Json | undefined>}
 */
async function findLetter({ id, key }) {
  const request = await sortsByTime() ? { search: id, newestFirst: true } : {};
  let cursor = "";
  for (let page = 0; page < MOST_PAGES && (cursor || !page); page++) {
    const { letters = [], nextCursor } = await ask("deliveries/listDeadLetters", { ...request, cursor, limit: 1000 });
    const letter = letters.find((/** @type {Json} */ l) => l.timer.id === id && (!key || l.key === key));
    if (letter) return letter;
    cursor = nextCursor;
  }
  return undefined;
}

/**
 * Returns what shows a dead letter: the one that the address names, or that of a timer that is dead.
 * @param {{id: string, key?: string}} wanted @param {HTMLElement} view @param {() => unknown} changed
 */
export function deadLetter({ id, key }, view, changed) {
  const search = throttled(() => findLetter({ id, key }).catch(() => undefined)); // a token for a prefix may not list them
  /** @param {import("./dead.js").Verb} verb @param {Json} letter */
  async function change(verb, letter) {
    if (verb === "purge" && !await confirmChange(verb, `this dead letter of ${id}`)) return;
    await changeLetters(verb, { keys: [letter.key] }, view);
    key = undefined; // if the timer dies again, its new letter is shown
    search.forget();
    changed();
  }
  return async (/** @type {Json} */ status) => {
    const isDead = word(status.state) === "dead";
    const letter = (isDead || key) && await search.find(status);
    if (!letter) {
      return isDead && h("section.health.bad", {}, h("strong", {}, "Dead"),
        h("a", { href: to("dead", { search: id }) }, "Search the dead letters"),
        status.lastError && h("pre.error", {}, status.lastError));
    }
    const why = word(letter.reason) === "refused" ? "its consumer refused it" : "it ran out of attempts";
    return cardWith("Dead letter",
      h("div.row", {},
        button("Redrive", () => change("redrive", letter), "primary"),
        button("Purge", () => change("purge", letter), "danger")),
      facts({
        Died: [time(letter.died), h("small.block", {}, `after ${counted(letter.attempts, "attempt")}: ${why}`)],
        "Was due": time(letter.timer.due),
        "Last error": letter.lastError && h("pre.error", {}, letter.lastError),
        Payload: payload(letter),
      }));
  };
}

/**
 * A notice lies on the shard of its timer, so its ID begins with the timer's hash tag.
 * @param {string} id
 */
const noticePrefix = (id) => (/^[^{]*\{[^}]+\}/.test(id) ? `${id}/` : `{${id}}/`);

/**
 * The newest first. Other timers may have the same prefix, and so may their notices.
 * @param {string} id @returns {Promise<{found: Json[], retention?: string, problem?: string}>}
 */
async function findNotices(id) {
  const prefix = noticePrefix(id);
  const request = { prefix, limit: 100 };
  const [open, finished] = await Promise.all([ask("timers/list", request), ask("timers/listFinished", request)]);
  const found = [...(open.timers ?? []), ...(finished.timers ?? [])]
    .map((status) => ({ ...status, kind: NOTICE_NAME.exec(status.timer.id.slice(prefix.length))?.[1] }))
    .filter((notice) => notice.kind)
    .sort((a, b) => Date.parse(b.timer.due) - Date.parse(a.timer.due));
  return { found, retention: finished.retention };
}

/** @param {Json} notice */
const noticeEntry = (notice) => h("li", {}, h("div.notice", {},
  h("a", { href: to("timer", { id: notice.timer.id }) }, badge(notice.kind, notice.kind === "recovered" ? "good" : "bad")),
  time(notice.timer.due),
  word(notice.state) === "fired" ? badge("delivered") : stateBadges(notice)));

/**
 * Returns what shows the timer's notices.
 * @param {string} id
 */
export function notices(id) {
  const search = throttled(() => findNotices(id).catch((error) => ({ found: [], retention: "", problem: error.message })));
  return async (/** @type {Json} */ status) => {
    const { notify } = status.timer;
    if (!notify || notify === "none") return false;
    const { found, retention, problem } = await search.find(status);
    if (problem) return card("Notices", empty(problem));
    return card("Notices",
      h("ul.entries", {}, found.slice(0, MOST_NOTICES).map(noticeEntry)),
      !found.length && h("p.quiet", {}, retention ? "None so far." : "None is waiting."),
      !retention && h("small.block", {}, "Delivered notices are listed only if the namespace has a retention."));
  };
}
