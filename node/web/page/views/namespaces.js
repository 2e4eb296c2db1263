// What each namespace keeps, beside its quotas.

import { call } from "../api.js";
import { h, live } from "../dom.js";
import { count } from "../format.js";
import { badge, card, heading, table, to } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

const MOST_SHOWN = 500;

export default function namespaces() {
  const about = "The quota of bytes counts payloads, and attributes such as headers, labels and keys.";
  const settings = h("a.button", { href: to("namespace") }, "Settings of this namespace");
  return [heading("Namespaces", about, settings), live(async () => card("", await namespaceTable()))];
}

/** The largest first. */
async function namespaceTable() {
  /** @type {Json[]} */
  const all = (await call("admin/listNamespaces")).namespaces ?? [];
  all.sort((a, b) => (b.timers ?? 0) - (a.timers ?? 0));
  return [table(all.slice(0, MOST_SHOWN), {
    Namespace: (n) => [h("a.name", { href: to("namespace", { namespace: n.name }) }, n.name), " ", warning(n)],
    "#Timers": (n) => usage(n.timers, n.settings?.maxTimers),
    "#Quota bytes": (n) => usage(n.quotaBytes, n.settings?.maxBytes),
    "#Payload bytes": (n) => count(n.bytes),
  }, "No namespaces yet. A namespace exists as soon as a timer names it."),
  all.length > MOST_SHOWN && h("small", {}, `and ${count(all.length - MOST_SHOWN)} more`)];
}

/** @param {string} [used] @param {string} [quota] */
const usage = (used, quota) => [count(used), quota && h("small", {}, ` of ${count(quota)}`)];

/** @param {string} [used] @param {string} [quota] */
const reached = (used = "0", quota = "0") => Number(quota) > 0 && Number(used) >= Number(quota);

/** @param {Json} n */
function warning(n) {
  if (n.deleting) return badge("deleting");
  const full = reached(n.timers, n.settings?.maxTimers) || reached(n.quotaBytes, n.settings?.maxBytes);
  return full && badge("full", "warn");
}
