// The forecast: due timers by second, minute, hour and day.

import { ask } from "../api.js";
import { bars } from "../chart.js";
import { h, live, SCANNING } from "../dom.js";
import { count, local, sum } from "../format.js";
import { card, heading, table, tabs, to } from "../parts.js";

/** @typedef {import("../api.js").Json} Json */

/**
 * cut is the part of a local time that names a step. Steps with one name are one bar: so hours become the browser's days.
 * @type {Record<string, {seconds: number, steps: number, cut: number[], title: string}>}
 */
const SCALES = {
  second: { seconds: 1, steps: 60, cut: [11, 19], title: "The next minute" },
  minute: { seconds: 60, steps: 60, cut: [11, 16], title: "The next hour" },
  hour: { seconds: 3600, steps: 48, cut: [5, 16], title: "The next two days" },
  day: { seconds: 3600, steps: 30 * 24, cut: [0, 10], title: "The next 30 days" },
};
const NAMED = 5;

/** @param {Record<string, string>} params */
export default function due(params) {
  const by = Object.hasOwn(SCALES, params.by) ? params.by : "minute";
  const scales = Object.fromEntries(Object.keys(SCALES).map((name) => [name, to("due", { by: name })]));
  const about = "Exact counts of due timers, in your time zone. A recurring timer counts once, at its next run.";
  return [heading("Forecast", about, tabs(scales, by)), live(async () => {
    const coming = await forecast(by);
    return [card(SCALES[by].title, dueChart(coming)), card("", table(coming.series, {
      Queue: (s) => h("a.name", { href: to("timers", { queue: s.queue }) }, s.name),
      "#Earlier": (s) => count(s.before),
      "#In this period": (s) => count(sum(s.values)),
      "#Peak": (s) => count(Math.max(...s.values)),
      "#Later": (s) => count(s.after),
      "#Paused": (s) => count(s.paused),
    }, "This namespace has no timers."))];
  }, by === "second" ? 2000 : 10000, SCANNING)];
}

/**
 * The queues, the fullest first.
 * @param {string} by @returns {Promise<{steps: string[], series: any[]}>}
 */
export async function forecast(by) {
  const scale = SCALES[by];
  const answer = await ask("cluster/forecast", { step: scale.seconds, steps: scale.steps });
  const names = Array.from({ length: scale.steps }, (_, i) => local(Date.parse(answer.start) + i * scale.seconds * 1000).slice(...scale.cut));
  const steps = [...new Set(names)];
  const series = /** @type {Json[]} */ (answer.series ?? []).map((s) => {
    const values = steps.map(() => 0);
    names.forEach((name, i) => (values[steps.indexOf(name)] += Number(s.counts?.[i] ?? 0)));
    return { ...s, name: s.queue ?? "others", values };
  });
  return { steps, series: series.sort((a, b) => sum(b.values) - sum(a.values)) };
}

/** @param {Awaited<ReturnType<typeof forecast>>} coming */
export function dueChart({ steps, series }) {
  const named = series.slice(0, NAMED).sort((a, b) => a.name.localeCompare(b.name)); // so that colours do not change with ranks
  const others = { name: "others", values: steps.map((_, i) => sum(series.slice(NAMED).map((s) => s.values[i]))) };
  return bars({ steps, series: [...named, others].filter((s) => sum(s.values)), show: count, least: 2 });
}
