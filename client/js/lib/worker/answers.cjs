// Sends acks and nacks in batches, and repeats them until the cluster has settled them.
"use strict";

const { jitter } = require("../caller.cjs");
const { InvalidArgumentError } = require("../errors.cjs");
const { ATTEMPT_MS } = require("../transport.cjs");

/** @typedef {import("../api.js").Json} Json */
/** @typedef {{delivery: Json, nack?: Json, note?: string, giveUpAt: number, failures: number}} Answer */

/** So many nacks, each with a full error text, fit into a request. */
const MAX_BATCH = 500;
const MAX_BATCHES = 8;
/** Answers gather while a batch is on its way, but no longer than this: its shard may have no leader. */
const OVERTAKE_AFTER_MS = 50;

class Answers {
  unsettled = 0;
  #session;
  #timeout;
  #settled;
  /** @type {Answer[]} */
  #waiting = [];
  #batches = 0;
  #gathering = false;

  /** @param {import("./session.cjs").Session} session @param {number} timeout @param {(token: string) => void} settled */
  constructor(session, timeout, settled) {
    this.#session = session;
    this.#timeout = timeout;
    this.#settled = settled;
  }

  /** @param {Json} delivery @param {Json} [nack] @param {string} [note] */
  add(delivery, nack, note) {
    this.unsettled++;
    this.#waiting.push({ delivery, nack, note, giveUpAt: performance.now() + this.#timeout, failures: 0 });
    this.#sendSoon();
  }

  #sendSoon() {
    if (this.#gathering || this.#waiting.length === 0 || this.#batches >= MAX_BATCHES) return;
    this.#gathering = true;
    setImmediate(() => this.#sendBatch());
  }

  async #sendBatch() {
    const batch = this.#waiting.splice(0, MAX_BATCH);
    let overtaken = false;
    const overtake = setTimeout(() => {
      overtaken = true;
      this.#gathering = false;
      this.#sendSoon();
    }, OVERTAKE_AFTER_MS);
    this.#batches++;
    await Promise.all([this.#send(batch.filter(({ nack }) => !nack)), this.#send(batch.filter(({ nack }) => nack))]);
    this.#batches--;
    clearTimeout(overtake);
    if (!overtaken) this.#gathering = false;
    this.#sendSoon();
  }

  /** @param {Answer[]} answers All are acks, or all nacks. @returns {Promise<void>} */
  async #send(answers) {
    if (answers.length === 0) return;
    const path = answers[0].nack ? "deliveries/nack" : "deliveries/ack";
    // Older nodes refuse notes, and never want one.
    const notes = answers.some(({ note }) => note) ? answers.map(({ note }) => note ?? "") : undefined;
    const request = answers[0].nack
      ? { nacks: answers.map(({ delivery, nack }) => ({ token: delivery.token, ...nack })) }
      : { tokens: answers.map(({ delivery }) => delivery.token), notes };
    let settled;
    try {
      settled = (await this.#session.post(path, request, ATTEMPT_MS)).settled ?? [];
    } catch (error) {
      if (error instanceof InvalidArgumentError) return this.#findInvalid(answers, error.message);
      this.#session.logRetry("sending acks", error);
      return this.#retry(answers, String(error));
    }
    const failed = [];
    for (const [i, answer] of answers.entries()) {
      if (settled[i]?.outcome === "SETTLE_OUTCOME_DONE") this.#finish(answer);
      else if (settled[i]?.outcome === "SETTLE_OUTCOME_STALE") this.#refused(answer);
      else failed.push(answer);
    }
    this.#retry(failed, "its shard has no leader");
  }

  /**
   * One bad delay of a RetryAfter fails a whole call. The other answers must not suffer from it.
   * @param {Answer[]} answers @param {string} why
   */
  async #findInvalid(answers, why) {
    const [{ delivery, nack }] = answers;
    if (answers.length > 1) {
      await this.#send(answers.slice(0, answers.length >> 1));
      await this.#send(answers.slice(answers.length >> 1));
    } else if (nack?.delay) {
      this.#session.warn(`the RetryAfter of ${JSON.stringify(delivery.id)} is refused, so its back-off counts`, why);
      delete nack.delay;
      await this.#send(answers);
    } else {
      this.#giveUp(answers[0], why);
    }
  }

  /** @param {Answer[]} answers @param {string} why */
  #retry(answers, why) {
    /** @type {Answer[]} */
    const again = [];
    for (const answer of answers) {
      answer.failures++;
      if (performance.now() < answer.giveUpAt) again.push(answer);
      else this.#giveUp(answer, why);
    }
    if (again.length === 0) return;
    const failures = Math.min(...again.map((answer) => answer.failures));
    setTimeout(() => {
      this.#waiting.push(...again);
      this.#sendSoon();
    }, jitter(Math.min(50 * failures, 1000)));
  }

  /** @param {Answer} answer */
  #refused(answer) {
    const { delivery: { id, attempt }, nack, failures } = answer;
    if (answer.delivery.leaseEnd) { // the answer to an at-most-once delivery is stale unless a health is kept of its timer
      this.#session.warn(
        `the ${nack ? "nack" : "ack"} of ${JSON.stringify(id)} (attempt ${attempt}) is refused`,
        `${failures ? "either an earlier try has counted, or " : ""}its lease had ended or the timer had changed, `
          + "so it may be delivered again or be a dead letter",
      );
    }
    this.#finish(answer);
  }

  /** @param {Answer} answer @param {string} why */
  #giveUp(answer, why) {
    const id = JSON.stringify(answer.delivery.id);
    this.#session.warn(`failed to ack or nack ${id}; it is delivered again when its lease ends`, why);
    this.#finish(answer);
  }

  /** @param {Answer} answer */
  #finish(answer) {
    this.unsettled--;
    this.#settled(answer.delivery.token);
  }
}

module.exports = { Answers };
