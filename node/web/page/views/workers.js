// The workers that are connected, and the queues that wait for one.

import { ask } from "../api.js";
import { h, live } from "../dom.js";
import { ago, count, counted, span } from "../format.js";
import { card, heading, queueLink, table } from "../parts.js";
import { lacksWorker, queuesWithWorkers } from "./queues.js";

const MOST_UNATTENDED = 20;

export default function workers() {
  const about = "One line for each queue of a worker. A worker that polls stays listed for 30 seconds after its last call.";
  return [heading("Workers", about), live(async () => {
    const [queues, connected] = await Promise.all([queuesWithWorkers(), workerTable()]);
    const unattended = queues.filter(lacksWorker);
    return [
      unattended.length > 0 && h("section.health.warn", {},
        h("strong", {}, `${counted(unattended.length, "queue")} without a worker`),
        h("ul", {}, unattended.slice(0, MOST_UNATTENDED).map((q) =>
          h("li", {}, queueLink(q.name), `: ${count(q.ready)} overdue, the oldest for ${span(q.overdue)}`)))),
      card("", connected),
    ];
  })];
}

/** @param {string} [queue] */
export async function workerTable(queue) {
  const { workers = [], more, silent } = await ask("queues/listWorkers", { queue });
  return [
    table(workers, {
      Worker: (w) => [h("b.name", {}, w.name),
        h("small.block", {}, [w.address, w.polls ? "polls" : "streams"].filter(Boolean).join(", "))],
      ...(!queue && { Queue: (w) => queueLink(w.queue) }),
      Nodes: (w) => w.nodes.join(", "),
      "#Connected": (w) => ago(w.since),
      "#Last seen": (w) => ago(w.lastSeen),
      "#Deliveries": (w) => count(w.deliveries),
      "#Last delivery": (w) => ago(w.lastDelivery),
    }, "No worker is connected."),
    more && h("small.block", {}, `Only the first ${count(workers.length)} are shown. The page of a queue has its own.`),
    silent && h("small.block", {}, `Workers may be missing: ${silent.join(", ")} did not answer.`),
  ];
}
