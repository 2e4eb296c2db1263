// Numbers and times for people. The contract's JSON leaves zeros out, and has large numbers in quotes.

/** @param {string | number} value */
export const count = (value = 0) => Number(value).toLocaleString("en");

/**
 * "1 timer", "2,000 timers".
 * @param {string | number | undefined} value @param {string} noun
 */
export const counted = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

/** @param {number} value */
export const short = (value) => value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: value < 10 ? 2 : 3 });

/** @param {string | number} value */
export const gibibytes = (value = 0) => `${short(Number(value) / 2 ** 30)} GiB`;

/** @param {string | number} bytes */
export const byteSize = (bytes = 0) => (Number(bytes) < 1000 * 2 ** 20 ? `${short(Number(bytes) / 2 ** 20)} MiB` : gibibytes(bytes));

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

/** @type {[number, string][]} */
const EXACT_UNITS = [[86400000, "d"], [3600000, "h"], [60000, "m"], [1000, "s"], [1, "ms"]];

/**
 * A duration of the contract without rounding, as a field accepts it: "5400s" as "1h30m".
 * @param {string} [duration]
 */
export function exactSpan(duration) {
  let left = Math.round(parseFloat(duration ?? "0") * 1000);
  let text = "";
  for (const [size, unit] of EXACT_UNITS) {
    if (left >= size) text += `${Math.floor(left / size)}${unit}`;
    left %= size;
  }
  return text;
}

/** Where the clock of a test stands; NaN where time is real. */
export const testClock = { now: NaN };

/** The time of the namespace, in Unix milliseconds. */
export const now = () => testClock.now || Date.now();

/** @param {string} instant */
export function relative(instant) {
  const seconds = (Date.parse(instant) - now()) / 1000;
  return seconds < 0 ? `${span(-seconds)} ago` : `in ${span(seconds)}`;
}

/**
 * For what goes by real time, also beside a test clock.
 * @param {string} [instant]
 */
export function ago(instant) {
  if (!instant) return "–";
  const seconds = (Date.now() - Date.parse(instant)) / 1000;
  return seconds < 1 ? "now" : `${span(seconds)} ago`;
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

/** Deeper levels are indented no further, or a payload of nothing but brackets would fill the memory. */
const MOST_INDENTS = 20;

/**
 * Indents JSON, and leaves other text as it is. It only moves white space: JSON.stringify would round large numbers.
 * @param {string} text
 */
export function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, MOST_INDENTS))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    switch (token) {
      case "{":
      case "[":
        depth++;
        return token + newLine();
      case "}":
      case "]":
        depth--;
        return newLine() + token;
      case ",":
        return token + newLine();
      case ":":
        return ": ";
      default:
        return token.trim();
    }
  });
}
