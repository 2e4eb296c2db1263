// Timers inside a PostgreSQL transaction. docs/guides/outbox.md in the repository is the guide.
"use strict";

const process = require("node:process");
const { nameArgument } = require("./caller.cjs");
const { encode } = require("./codec.cjs");
const { invalid } = require("./errors.cjs");
const { RequestBuilder } = require("./newtimer.cjs");
const { checkOptions } = require("./options.cjs");

/** @typedef {import("./api.js").Outbox} Api */

/** @implements {Api} */
class Outbox {
  #transaction;
  #namespace;

  /** @param {import("./api.js").Transaction} transaction @param {import("./api.js").OutboxOptions} [options] */
  constructor(transaction, options = {}) {
    this.#transaction = transaction;
    this.#namespace = checkOptions(options, ["namespace"]).namespace ?? process.env.CARILLON_NAMESPACE ?? "";
  }

  /** @type {Api["schedule"]} */
  async schedule(id, timer) {
    await this.#call("schedule", id, bodyOf(id, timer));
  }

  /** @type {Api["touch"]} */
  async touch(id, timer) {
    await this.#call("touch", id, bodyOf(id, timer));
  }

  /** @type {Api["cancel"]} */
  async cancel(id) {
    await this.#call("cancel", id);
  }

  /** @param {string} name @param {string[]} given */
  #call(name, ...given) {
    const values = [...given, this.#namespace];
    const places = values.map((_, i) => `$${i + 1}::text`);
    return this.#transaction.query(`SELECT carillon.${name}(${places.join(", ")})`, values);
  }
}

/**
 * The body of HTTP's PUT, which has the fields of the timer beside those of the request.
 * @param {string} id @param {unknown} options
 */
function bodyOf(id, options) {
  const builder = new RequestBuilder(options);
  for (const text of builder.warnings) console.warn("carillon: warning:", text);
  const request = builder.request(id);
  if (request.requestId) throw invalid("requestId", request.requestId, "the outbox gives each operation its own");
  try {
    const { timer, ...rest } = encode("ScheduleRequest", request, "");
    return JSON.stringify({ ...timer, ...rest, id: undefined, requestId: undefined });
  } catch (error) {
    throw nameArgument(error, builder.names);
  }
}

module.exports = { Outbox };
