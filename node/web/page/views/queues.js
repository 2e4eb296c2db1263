// The queues of the namespace.

import { ask, listQueues } from "../api.js";
import { h, live } from "../dom.js";
import { count, span, sum } from "../format.js";
import { badge, card, heading, queueLink, table, to } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

export default function queues() {
  const about = "A ready timer is due and waiting for a worker. A timer in flight has been delivered, but not yet acked.";
  return [heading("Queues", about), live(async () => card("", queueTable(await queuesWithWorkers(), 500)))];
}

/** A queue's own count of consumers misses the workers that are between two polls. The list of workers has them. */
export async function queuesWithWorkers() {
  const [queues, connected] = await Promise.all([listQueues(), ask("queues/listWorkers")]);
  const listed = new Map();
  for (const { queue } of connected.workers ?? []) listed.set(queue, (listed.get(queue) ?? 0) + 1);
  return queues.map((q) => /** @type {Json} */ ({ ...q, consumers: Math.max(q.consumers ?? 0, listed.get(q.name) ?? 0) }));
}

/**
 * The deepest first, and then those with most failures.
 * @param {Json[]} all @param {number} most
 */
export function queueTable(all, most) {
  /** @param {Json} q */
  const failures = (q) => sum([q.failing, q.missed, q.dead]);
  const sorted = [...all].sort((a, b) => (b.ready ?? 0) - (a.ready ?? 0) || failures(b) - failures(a));
  return [table(sorted.slice(0, most), {
    Queue: (q) => [queueLink(q.name), " ", warning(q)],
    "#Timers": (q) => count(q.timers),
    "#Ready": (q) => count(q.ready),
    "#In flight": (q) => [count(q.inFlight), q.settings?.concurrency && h("small", {}, ` of ${count(q.settings.concurrency)}`)],
    "#Workers": (q) => count(q.consumers),
    "#Overdue by": (q) => (q.ready ? span(q.overdue) : "–"),
    "#Failing": (q) => alarm(q.failing, to("timers", { queue: q.name, state: "failing" })),
    "#Missed": (q) => alarm(q.missed, to("timers", { queue: q.name, state: "missed" })),
    "#Dead": (q) => alarm(q.dead, to("dead", { queue: q.name })),
  }, ["No queues yet. A queue exists as soon as a timer names it. ", h("a", { href: to("schedule") }, "Schedule a timer.")]),
  all.length > most && h("small", {}, `and ${count(all.length - most)} more`)];
}

/** @param {string | undefined} number @param {string} href */
const alarm = (number, href) => (number ? h("a.badge.bad", { href }, count(number)) : "0");

/** @param {Json} q */
export const lacksWorker = (q) => q.ready && !q.paused && !q.consumers && !q.inFlight && !isWebhook(q.name);

/** @param {string} queue */
export const isWebhook = (queue) => /^https?:\/\//.test(queue);

/** @param {Json} q */
const warning = (q) => (q.paused ? badge("paused") : lacksWorker(q) && badge("no worker", "warn"));
