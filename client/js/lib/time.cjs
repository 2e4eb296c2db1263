// Durations and instants, between JavaScript's types and the texts that the server reads.
"use strict";

const { isDate } = require("node:util").types;
const { invalid } = require("./errors.cjs");

const NUMBER = /^\s*[+-]?(\d+\.?\d*|\.\d+)\s*$/;
const WALL_TIME = /^\s*\d{4}-\d\d-\d\d([Tt_ ][\d:.]+)?\s*$/;
const SPAN_PART = /\s*(\d+\.?\d*|\.\d+)\s*([a-z]+)\s*/g;
const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
/** setTimeout fires at once if it is given more. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
const UNITS = new Map(Object.entries({
  ms: 1,
  s: SECOND, sec: SECOND, second: SECOND, seconds: SECOND,
  m: MINUTE, min: MINUTE, minute: MINUTE, minutes: MINUTE,
  h: HOUR, hour: HOUR, hours: HOUR,
  d: DAY, day: DAY, days: DAY,
  w: 7 * DAY, week: 7 * DAY, weeks: 7 * DAY,
}));

/**
 * A duration as the server reads it. The server checks texts, so it has the one parser.
 * @param {string} field @param {unknown} value
 */
function spanText(field, value) {
  if (typeof value === "number" && Number.isFinite(value)) return `${Math.ceil(value)}ms`;
  if (typeof value !== "string") throw invalid(field, value, 'expected a duration: "1h30m", or a number of milliseconds');
  if (NUMBER.test(value) && Number(value) !== 0) { // the server would read seconds
    throw invalid(field, value, `expected a unit, as in "${value.trim()}ms" or "${value.trim()}s"`);
  }
  return value;
}

/**
 * The length of a duration that the client itself has to wait or add; undefined if only the server reads its spelling.
 * @param {unknown} value
 */
function tryMilliseconds(value) {
  if (typeof value === "number") return value >= 0 ? value : undefined;
  if (typeof value !== "string" || !value || value.replace(SPAN_PART, "")) return undefined;
  let total = 0;
  for (const [, number, unit] of value.matchAll(SPAN_PART)) total += Number(number) * (UNITS.get(unit) ?? NaN);
  return Number.isNaN(total) ? undefined : total;
}

/** @param {string} field @param {unknown} value */
function milliseconds(field, value) {
  const length = tryMilliseconds(value);
  if (length === undefined) throw invalid(field, value, 'expected a duration of 0 or more: "1h30m", or milliseconds');
  return length;
}

/**
 * An instant as the server reads it. A number is Unix time, never a delay.
 * @param {string} field @param {unknown} value
 */
function instantText(field, value) {
  if (typeof value === "string") return NUMBER.test(value) ? unixText(field, Number(value)) : value;
  if (typeof value === "number") return unixText(field, value);
  if (isDate(value) && !Number.isNaN(value.getTime())) return value.toISOString();
  throw invalid(field, value, 'expected a point in time: a Date, Unix time, "2030-01-31 08:00 Europe/Berlin" or "2h"');
}

/**
 * Unix milliseconds and seconds from the year 2001 on: no number is both.
 * @param {string} field @param {number} number
 */
function unixText(field, number) {
  if (number === 0) return "0s"; // now, as the server reads it
  if (number >= 1e12 && number < 1e14) return new Date(Math.ceil(number)).toISOString();
  if (number >= 1e9 && number < 1e11) return new Date(Math.ceil(Math.round(number * 1e6) / 1e3)).toISOString();
  throw invalid(field, number, 'a number is Unix time, as Date.now() + 60000; a time from now is written "60s"');
}

/**
 * A wall-clock time that names no zone, followed by this zone; undefined for every other value.
 * @param {unknown} value @param {unknown} zone
 */
function inZone(value, zone) {
  return zone && typeof value === "string" && WALL_TIME.test(value) ? `${value.trim()} ${zone}` : undefined;
}

module.exports = { LONGEST_TIMER_MS, spanText, tryMilliseconds, milliseconds, instantText, inZone };
