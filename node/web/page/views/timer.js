// One timer: why it fails, its settings, its runs and its history.

import { ask, session } from "../api.js";
import { h, live, update } from "../dom.js";
import { count, counted, exactSpan, local, relative, span, word } from "../format.js";
import { badge, card, facts, heading, queueLink, tags, time, to } from "../parts.js";
import { errorOf, failureCount, payload, rule, stateBadges } from "../status.js";
import { consumer } from "./consumer.js";
import { isWebhook } from "./queues.js";
import { actions } from "./timer-actions.js";
import { deadLetter, notices } from "./timer-related.js";
import { nextRuns, pastRuns } from "./timer-runs.js";

/** @typedef {import("../api.js").Json} Json */

/** @type {Record<string, string>} */
const TONES = { acked: "good", failed: "bad", lapsed: "bad", dead: "bad", expired: "bad", waits: "warn" };

/**
 * The parameter letter is the key of a dead letter to show. A schedule has many, and so may an ID that is used again.
 * @param {Record<string, string>} params
 */
export default function timer({ id, letter }) {
  const [tools, ear] = [h("div.row"), h("div")];
  /** @returns {Promise<void>} */
  const refresh = () => view.refresh();
  const letterOf = deadLetter({ id, key: letter }, tools, refresh);
  const noticesOf = notices(id);
  const view = live(async () => {
    const { timer: status, events = [] } = await ask("timers/explain", { id });
    const parts = [letterOf, noticesOf, pastRuns, nextRuns];
    const [dead, sent, past, next] = await Promise.all(parts.map((part) => part(status)));
    update(tools, actions(status, refresh));
    if (status.timer.queue && status.nextDue && !ear.firstChild) ear.append(consumer(status.timer.queue));
    const title = status.timer.repeat ? "History of the present run" : "History";
    const history = card(title, h("div.scroll", {}, h("ol.story", {}, events.map(storyLine))));
    return [ // each part has a place of its own, so that one that appears does not turn into the next
      h("div.stack", {}, problems(status)),
      h("div.stack", {}, dead),
      h("div.stack", {}, past),
      h("div.halves.top", {},
        h("div.stack", {}, card("Details", details(status)),
          status.timer.payload && !status.finished && card("Payload", payload(status))),
        h("div.stack", {}, h("div", {}, next), h("div", {}, sent), history)),
    ];
  }, 1000);
  return [heading(id, `A timer in the namespace ${session.namespace}.`, tools), view, ear];
}

/** @param {Json} status */
function problems(status) {
  const { failing, missed, lastSuccess, retrying, nextDue } = status;
  const summary = [
    failureCount(status),
    lastSuccess && `last success ${relative(lastSuccess)}`,
    retrying && word(status.state) === "pending" && `next attempt due ${relative(nextDue)}`,
  ];
  return [
    failing && h("section.health.bad", {}, h("strong", {}, "Failing"), summary.filter(Boolean).join(" · "),
      errorOf(status) && h("pre.error", {}, errorOf(status))),
    missed && h("section.health.bad", {}, h("strong", {}, "Missed"),
      `No run has succeeded since the one due at ${local(missed.due).slice(0, 19)}.`,
      h("p.reason", {}, `When the deadline passed, ${relative(missed.at)}: `, h("code.error", {}, missed.reason))),
  ];
}

/** @param {Json} status */
function details(status) {
  const { timer } = status;
  const { repeat, notify } = timer;
  return facts({
    State: stateBadges(status),
    Due: status.timeLeft ? `${span(status.timeLeft)} after resume` : time(status.nextDue ?? timer.due),
    Finished: time(status.finished),
    Repeats: repeat && rule(repeat),
    "Skipped days": repeat?.except,
    "Due in its time zone": timer.local ?? status.localDue,
    "At the latest": time(status.bound),
    Expires: time(timer.expiry),
    Queue: timer.queue && queueLink(timer.queue),
    Webhook: timer.webhook,
    Key: timer.key,
    Priority: !status.finished && String(timer.priority ?? 0),
    Retries: !status.finished && retryPolicy(timer),
    "Runs kept": timer.keepRuns,
    "Succeed within": exactSpan(timer.succeedWithin),
    Notify: notify && (notify === "none" || isWebhook(notify) ? notify : queueLink(notify)),
    "Times fired": status.fired && count(status.fired),
    "Dead runs": status.deadRuns && h("a", { href: to("dead", { search: timer.id }) }, count(status.deadRuns)),
    "Last success": time(status.lastSuccess),
    "Last failure": time(status.lastFailure),
    "Failed attempts": status.attempt,
    "Last error": !status.failing && word(status.state) !== "dead" && errorOf(status) && h("pre", {}, errorOf(status)),
    Labels: tags(timer.labels),
    Headers: tags(timer.headers),
    "Content type": timer.contentType,
    Stored: `on shard ${status.shard ?? 0}, revision ${status.revision}`,
  });
}

/**
 * What a timer does not set is shown with the default of the contract.
 * @param {Json} timer
 */
function retryPolicy({ guarantee, retry = {} }) {
  if (guarantee === "GUARANTEE_AT_MOST_ONCE") return "none: it is delivered at most once";
  const { maxAttempts, lease = "30s", initialBackoff = "1s", multiplier = 2 } = retry;
  const { maxBackoff = `${Math.max(300, parseFloat(initialBackoff))}s` } = retry;
  const backOff = `${exactSpan(initialBackoff)} to ${exactSpan(maxBackoff)}`;
  return [
    maxAttempts ? `at most ${counted(maxAttempts, "attempt")}` : "unlimited attempts",
    h("small.block", {}, `back-off from ${backOff}, times ${multiplier}; lease ${exactSpan(lease)}`),
  ];
}

/** @param {Json} event */
function storyLine({ at, kind, node, text }) {
  return h("li", {}, badge(kind, TONES[kind]), " ", h("small", {}, at && local(at), node && ` · ${node}`),
    text && h("p", {}, text));
}
