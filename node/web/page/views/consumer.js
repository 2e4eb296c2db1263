// A worker in the browser, for trying things out.

import { call, listQueues, session } from "../api.js";
import { h, update } from "../dom.js";
import { count, local } from "../format.js";
import { button, card, sure, table, tell } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

/**
 * Waits for a delivery, and hangs up when the element leaves the page: what came then would be acked unseen.
 * @param {string} queue @param {HTMLElement} element @returns {Promise<Json[]>}
 */
async function receiveWhileShown(queue, element) {
  const end = new AbortController();
  const watch = new MutationObserver(() => element.isConnected || end.abort());
  watch.observe(document.body, { childList: true, subtree: true });
  const request = { namespace: session.namespace, queue, wait: "1s" };
  const answer = await call("deliveries/receive", request, end).finally(() => watch.disconnect());
  return answer.deliveries;
}

/**
 * Receiving here acks timers that were meant for real workers, so it asks first and says how many are at stake.
 * @param {string} queue @returns {Promise<boolean>}
 */
async function confirmReceiving(queue) {
  const queues = await listQueues();
  const depth = queues.find((/** @type {Json} */ q) => q.name === queue);
  const stake = depth ? `The queue has ${count(depth.ready)} due now, of ${count(depth.timers)} in all.`
    : "The number of timers in the queue is unknown.";
  const question = `Receive and ack every timer that becomes due on the queue ${queue}, not only this one? ${stake}`;
  return sure(`${question} No worker will get them, and this cannot be undone.`, "Receive and ack");
}

/** @param {string} queue */
export function consumer(queue) {
  /** @type {Json[]} */
  const came = [];
  const [list, toggle] = [h("div", { role: "log" }), button("Receive here", switchOver)];
  /** @type {object | false} */
  let turn = false;
  async function switchOver() {
    if (turn) listen(false);
    else if (await confirmReceiving(queue)) listen(true);
  }
  /** @param {boolean} on */
  function listen(on) {
    turn = on && {};
    toggle.textContent = on ? "Stop receiving" : "Receive here";
    receive(turn).catch((error) => {
      if (list.isConnected) tell(error.message, "bad");
      listen(false);
    });
  }
  /** @param {object | false} mine */
  async function receive(mine) {
    while (turn && turn === mine && list.isConnected) {
      const fresh = await receiveWhileShown(queue, list);
      came.unshift(...fresh);
      came.splice(20);
      update(list, table(came, {
        Timer: (d) => d.id,
        Delivered: (d) => local(d.handedOut),
        Payload: (d) => d.text ?? d.payload,
      }, "No deliveries yet."));
      if (fresh.length) await call("deliveries/ack", { tokens: fresh.map((d) => d.token) });
    }
  }
  const about = `This page then acts as a worker: it receives and acks every due timer on the queue ${queue}.`;
  return card("Receive in the browser", h("div.row", {}, toggle, h("span.quiet", {}, about)), list);
}
