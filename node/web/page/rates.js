// Rates and lateness of the last minute, from the differences between the nodes' vitals. Nodes keep no history: it begins with the page.

import { sum } from "./format.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {{at: number, fired: number, redelivered: number, writes: number, lateness: number[][]}} Sample */

export const SECONDS = 60;
const GAP_MS = 5000;

/** @type {Sample[]} */
let samples = [];
/** @type {{at: number, nodes: Json[]}} */
let before = { at: -Infinity, nodes: [] };

/**
 * Notes vitals, and gives for each second the sample that covers it, the newest last.
 * @param {Json[]} nodes
 */
export function history(nodes) {
  const at = performance.now();
  const pairs = nodes.flatMap((now) => before.nodes.filter((old) => old.node === now.node && old.bootId === now.bootId).map((old) => [now, old]));
  /** @param {string} name */
  const rate = (name) => (Math.max(0, sum(pairs.map(([now, old]) => (now[name] ?? 0) - (old[name] ?? 0)))) * 1000) / (at - before.at);
  const lateness = pairs.flatMap(([now, old]) => Object.entries(now.lateness ?? {}).map(([micros, n]) => [Number(micros) / 1e6, n - (old.lateness?.[micros] ?? 0)]));
  if (at - before.at < GAP_MS) samples = [...samples.slice(-SECONDS), { at, fired: rate("fired"), redelivered: rate("redelivered"), writes: rate("writes"), lateness }];
  before = { at, nodes };
  return Array.from({ length: SECONDS }, (_, i) => {
    const second = at - (SECONDS - 1 - i) * 1000;
    return samples.find((s) => s.at >= second && s.at < second + 2000);
  });
}

/**
 * The seconds that this share of the deliveries was late at most.
 * @param {(Sample | undefined)[]} some @param {number} share
 */
export function quantile(some, share) {
  const buckets = [...new Set(some)].flatMap((s) => s?.lateness ?? []).filter(([, n]) => n > 0).sort(([a], [b]) => a - b);
  let left = share * sum(buckets.map(([, n]) => n));
  return buckets.find(([, n]) => (left -= n) <= 0)?.[0];
}
