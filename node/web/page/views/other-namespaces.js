// Tells an admin on the overview that timers fail in namespaces other than the chosen one.

import { call, session } from "../api.js";
import { h, live } from "../dom.js";
import { count, sum } from "../format.js";
import { to } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

/** Each namespace costs a call, so only the largest are looked at. */
const MOST_NAMESPACES = 50;
const EVERY_MS = 30000;

export function otherNamespaces() {
  let mayList = true; // each refusal is a line in the audit log, so there is only one
  /** @type {HTMLElement} */
  const view = live(async () => {
    if (!mayList) return false;
    const listed = await call("admin/listNamespaces").catch(() => undefined);
    mayList = listed !== undefined;
    /** @type {Json[]} */
    const others = (listed?.namespaces ?? []).filter((/** @type {Json} */ n) => n.timers && n.name !== session.namespace);
    others.sort((a, b) => b.timers - a.timers);
    const lines = [];
    for (const { name } of others.slice(0, MOST_NAMESPACES)) {
      if (view.isConnected) lines.push(await problemLine(name));
    }
    const title = others.length > MOST_NAMESPACES
      ? `Among the ${MOST_NAMESPACES} largest other namespaces`
      : "In other namespaces";
    return lines.some(Boolean) && h("section.health.warn", {}, h("strong", {}, title), lines);
  }, EVERY_MS);
  view.removeAttribute("aria-busy"); // mostly there is nothing to wait for
  return view;
}

/** @param {string} namespace */
async function problemLine(namespace) {
  const { queues = [] } = await call("queues/list", { namespace });
  const counts = ["failing", "missed", "dead"].flatMap((field) => {
    const total = sum(queues.map((/** @type {Json} */ q) => q[field]));
    return total ? [`${count(total)} ${field}`] : [];
  });
  const link = h("a.name", { href: to("overview", { namespace }) }, namespace);
  return counts.length > 0 && h("span", {}, link, `: ${counts.join(", ")}`);
}
