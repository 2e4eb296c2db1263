// The options of a timer, under the names of the command line, and their places in the contract.
"use strict";

const { isAnyArrayBuffer, isDate, isUint8Array } = require("node:util").types;
const { fieldName } = require("./codec.cjs");
const { invalid } = require("./errors.cjs");
const { payloadJson } = require("./json.cjs");
const { isObject, noSuch } = require("./options.cjs");
const { inZone } = require("./time.cjs");

/** @typedef {import("./api.js").Json} Json */

/**
 * Where each option goes: the part of the request, and the field in it.
 * @type {Record<string, [string, string]>}
 */
const PLACES = {
  after: ["timer", "delay"],
  in: ["timer", "delay"],
  at: ["timer", "due"],
  queue: ["timer", "queue"],
  webhook: ["timer", "webhook"],
  contentType: ["timer", "contentType"],
  headers: ["timer", "headers"],
  labels: ["timer", "labels"],
  window: ["timer", "window"],
  expires: ["timer", "expiry"],
  priority: ["timer", "priority"],
  key: ["timer", "key"],
  keepRuns: ["timer", "keepRuns"],
  succeedWithin: ["timer", "succeedWithin"],
  notify: ["timer", "notify"],
  every: ["repeat", "every"],
  cron: ["repeat", "cron"],
  dialect: ["repeat", "dialect"],
  period: ["repeat", "period"],
  fixedDelay: ["repeat", "fixedDelay"],
  except: ["repeat", "except"],
  start: ["repeat", "start"],
  end: ["repeat", "end"],
  count: ["repeat", "maxCount"],
  misfire: ["repeat", "misfire"],
  catchUp: ["repeat", "maxCatchUp"],
  maxLate: ["repeat", "maxLateness"],
  overlap: ["repeat", "overlap"],
  lease: ["retry", "lease"],
  backoff: ["retry", "initialBackoff"],
  maxBackoff: ["retry", "maxBackoff"],
  multiplier: ["retry", "multiplier"],
  maxAttempts: ["retry", "maxAttempts"],
  ifExists: ["request", "ifExists"],
  expectedRevision: ["request", "expectedRevision"],
  requestId: ["request", "requestId"],
  maxWait: ["request", "maxWait"],
  keepFirst: ["request", "keepFirst"],
  slack: ["request", "slack"],
  plan: ["request", "plan"],
};
const OPTIONS = [...Object.keys(PLACES), "payload", "data", "zone", "atMostOnce", "keep", "fields"];
/** @type {Record<string, string>} */
const MESSAGE_OF_PART = { timer: "Timer", request: "ScheduleRequest", repeat: "Repeat", retry: "RetryPolicy" };

/** Puts options into a ScheduleRequest, and remembers which option each field came from. */
class RequestBuilder {
  /** @type {Record<string, Json>} */
  parts = { timer: {}, request: {}, repeat: {}, retry: {} };
  /** @type {import("./caller.cjs").Names} */
  names = {};
  /** @type {string[]} */
  warnings = [];

  /** @param {unknown} options */
  constructor(options) {
    if (!isObject(options)) throw invalid("options", options, 'expected an object such as { after, queue }');
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined && (value !== null || name === "payload")) this.#add(name, value);
    }
    this.#applyZone(options.zone ?? undefined);
  }

  /** @param {unknown} id @returns {Json} */
  request(id) {
    const { timer, request, repeat, retry } = this.parts;
    const [repeatField] = Object.keys(repeat);
    if (repeatField && !hasAny(repeat, "every", "cron", "period")) {
      throw invalid(this.names[repeatField], repeat[repeatField], "only with every, cron or period");
    }
    if (!repeatField && !hasAny(timer, "delay", "due", "local")) {
      throw invalid("after", undefined, "a timer needs one of after, at, every, cron and period");
    }
    this.#atMostOne(timer, "delay", "due");
    this.#atMostOne(timer, "delay", "local");
    this.#atMostOne(timer, "queue", "webhook");
    this.#atMostOne(repeat, "every", "cron", "period");
    if (!hasAny(timer, "queue", "webhook")) throw invalid("queue", undefined, "a timer needs a queue or a webhook");
    return { ...request, timer: { ...timer, id, retry, repeat: repeatField ? repeat : undefined } };
  }

  /** @param {Json} part @param {string[]} fields */
  #atMostOne(part, ...fields) {
    const [first, second] = fields.filter((field) => field in part);
    if (second) throw invalid(this.names[second], part[second], `not together with ${this.names[first]}`);
  }

  /** @param {string} name @param {unknown} value */
  #add(name, value) {
    if (name === "except") {
      this.#put("repeat", "except", name, daysOf(name, value).join(", "));
    } else if (Object.hasOwn(PLACES, name)) {
      this.#put(...PLACES[name], name, value);
    } else if (name === "payload" || name === "data") {
      this.#addPayload(name, value);
    } else if (name === "atMostOnce") {
      if (typeof value !== "boolean") throw invalid(name, value, "expected true or false");
      this.#put("timer", "guarantee", name, value ? "at_most_once" : "at_least_once");
    } else if (name === "keep") {
      if (value !== "first" && value !== "last") throw invalid(name, value, 'expected "first" or "last"');
      this.#put("request", "keepFirst", name, value === "first");
    } else if (name === "fields") {
      for (const [key, field] of entriesOf(name, value)) this.#addContractField(key, `fields.${key}`, field);
    } else if (name !== "zone") {
      this.#addContractField(name, name, value);
    }
  }

  /** @param {string} name @param {unknown} payload */
  #addPayload(name, payload) {
    this.names.payload = name;
    if (typeof payload === "string") {
      this.#put("timer", "text", name, payload);
    } else if (isUint8Array(payload) || isAnyArrayBuffer(payload)) {
      this.#put("timer", "payload", name, new Uint8Array(payload));
      this.parts.timer.contentType ??= "application/octet-stream";
    } else {
      this.#put("timer", "text", name, payloadJson(name, payload, (text) => (this.warnings[0] ??= text)));
      this.parts.timer.contentType ??= "application/json";
    }
  }

  /** @param {string} key @param {string} name @param {unknown} value */
  #addContractField(key, name, value) {
    if (key === "retry" || key === "repeat") {
      for (const [inner, field] of entriesOf(name, value)) { // the encoder refuses an unknown one
        this.#put(key, fieldName(MESSAGE_OF_PART[key], inner) ?? inner, `${name}.${inner}`, field);
      }
      return;
    }
    for (const [part, message] of Object.entries(MESSAGE_OF_PART)) {
      const field = fieldName(message, key);
      if (field && field !== "timer" && field !== "id") return this.#put(part, field, name, value);
    }
    throw invalid(name, value, noSuch("option", key, OPTIONS));
  }

  /** @param {string} part @param {string} field @param {string} name @param {unknown} value */
  #put(part, field, name, value) {
    this.parts[part][field] = value;
    this.names[part === "retry" ? `retry.${field}` : field] = name;
  }

  /**
   * Reads each wall-clock time in the zone. A single due time stays a local time, so it follows new zone rules.
   * @param {unknown} given
   */
  #applyZone(given) {
    const { timer, repeat } = this.parts;
    const repeats = Object.keys(repeat).length > 0;
    if (repeats && given !== undefined && !("zone" in repeat)) this.#put("repeat", "zone", "zone", given);
    const zone = repeat.zone ?? given;
    if (zone && !repeats && isDate(timer.due)) {
      this.warnings.push('zone does not change a Date, which is an instant. For a local time write at: "2030-01-31 09:00"');
    }
    const local = inZone(timer.due, zone);
    if (local && !repeats && !("window" in timer)) {
      delete timer.due;
      this.#put("timer", "local", this.names.due, local);
    }
    /** @type {[Json, string][]} */
    const instants = [[timer, "due"], [timer, "expiry"], [repeat, "start"], [repeat, "end"]];
    for (const [part, field] of instants) {
      if (field in part) part[field] = inZone(part[field], zone) ?? part[field];
    }
  }
}

/** @param {Json} part @param {string[]} fields */
function hasAny(part, ...fields) {
  return fields.some((field) => field in part);
}

/** @param {string} name @param {unknown} value */
function entriesOf(name, value) {
  if (!isObject(value)) throw invalid(name, value, "expected an object");
  return Object.entries(value).filter(([, field]) => field !== undefined && field !== null);
}

/**
 * A Date is refused: which day it is depends on a time zone.
 * @param {string} name @param {unknown} days @returns {string[]}
 */
function daysOf(name, days) {
  const items = [days].flat();
  if (items.some((day) => typeof day !== "string")) {
    throw invalid(name, days, 'expected dates, ranges such as "2030-08-01..2030-08-15", or names of calendars');
  }
  return items.map(String);
}

module.exports = { RequestBuilder, daysOf, PLACES };
