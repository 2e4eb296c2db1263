// Numbers and times for people. The contract's JSON leaves zeros out, and has large numbers in quotes.

/** @param {string | number} value */
export const count = (value = 0) => Number(value).toLocaleString("en");

/** @param {number} value */
export const short = (value) => value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: value < 10 ? 2 : 3 });

/** @param {string | number} value */
export const gibibytes = (value = 0) => `${short(Number(value) / 2 ** 30)} GiB`;

/** @param {(string | number | undefined)[]} values */
export const sum = (values) => values.map((value) => Number(value ?? 0)).reduce((a, b) => a + b, 0);

/** @type {[number, string][]} */
const UNITS = [[31557600, "years"], [86400, "d"], [3600, "h"], [60, "min"], [1, "s"]];

/**
 * Seconds, or a duration of the contract.
 * @param {string | number} value
 */
export function span(value = 0) {
  const seconds = parseFloat(String(value));
  const [size, unit] = UNITS.find(([size]) => Math.abs(seconds) >= size) ?? [0.001, "ms"];
  const amount = seconds / size;
  return `${Number(amount.toFixed(Math.abs(amount) < 1 ? 2 : Math.abs(amount) < 10 ? 1 : 0))} ${unit}`;
}

/** Where the clock of a test stands; NaN where time is real. */
export const testClock = { now: NaN };

/** @param {string} instant */
export function relative(instant) {
  const seconds = (Date.parse(instant) - (testClock.now || Date.now())) / 1000;
  return seconds < 0 ? `${span(-seconds)} ago` : `in ${span(seconds)}`;
}

/**
 * "2030-01-31 08:00:00.000", in the browser's zone.
 * @param {string | number} instant
 */
export function local(instant) {
  const date = new Date(instant);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60000).toISOString().replace("T", " ").slice(0, -1);
}

/**
 * STATE_PENDING as "pending".
 * @param {string} name
 */
export const word = (name = "") => name.replace(/.*_/, "").toLowerCase();
