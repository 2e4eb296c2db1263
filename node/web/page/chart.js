// Charts as SVG. The plot stretches with the page; the words are HTML around it, so that they do not.

import { h } from "./dom.js";
import { sum } from "./format.js";

/**
 * @typedef {object} Chart
 * @property {string[]} steps The name of each step.
 * @property {{name: string, values: (number | undefined)[]}[]} series Six at most; undefined is a gap.
 * @property {(value: number) => string} show
 * @property {number} least The scale reaches at least so far.
 */

/**
 * Bars, stacked.
 * @param {Chart} chart
 */
export function bars(chart) {
  /** @param {number} step @param {number} n */
  const stacked = (step, n) => sum(chart.series.slice(0, n).map((s) => s.values[step]));
  const top = roundUp(Math.max(chart.least, ...chart.steps.map((_, i) => stacked(i, Infinity))));
  return frame(chart, top, chart.series.map((s, n) => h(`path.bar.s${n}`, {
    d: s.values.map((value, i) => (value ? `M${i + 0.12} ${1 - stacked(i, n) / top}v${-Math.max(value / top, 0.01)}h.76V${1 - stacked(i, n) / top}z` : "")).join(""),
  })));
}

/** @param {Chart} chart */
export function lines(chart) {
  const top = roundUp(Math.max(chart.least, ...chart.series.flatMap((s) => s.values.map((value) => value ?? 0))));
  return frame(chart, top, chart.series.map(({ values }, n) => h(`path.line.s${n}`, {
    d: values.map((value, i) => (value === undefined ? "" : `${values[i - 1] === undefined ? "M" : "L"}${i + 0.5} ${1 - value / top}h.01`)).join(""),
  })).reverse());
}

/**
 * The next round number whose half is round, too.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6, 8].find((n) => n * power >= value) ?? 10);
}

/** @param {Chart} chart @param {number} top @param {HTMLElement[]} marks */
function frame({ steps, series, show }, top, marks) {
  const n = steps.length;
  const tips = steps.map((step, i) => [step, ...series.filter((s) => s.values[i]).map((s) => `${s.name}: ${show(s.values[i] ?? 0)}`)].join("\n"));
  return h("figure.chart", {},
    h("div.y", {}, [top, top / 2, 0].map((value) => h("span", {}, value ? show(value) : "0"))),
    h("svg", { viewBox: `0 0 ${n} 1`, preserveAspectRatio: "none", role: "img", "aria-label": `${series.map((s) => s.name).join(", ")}: ${steps[0]} to ${steps[n - 1]}` },
      h("path.grid", { d: `M0 0H${n}M0 .5H${n}M0 1H${n}` }), h("g", {}, marks),
      tips.map((tip, x) => h("rect", { x, width: 1, height: 1 }, h("title", {}, tip)))),
    h("div.x", {}, [0, n >> 1, n - 1].map((i) => h("span", {}, steps[i]))),
    h("figcaption", {}, series.map((s, i) => h("span", {}, h(`i.s${i}`), s.name))));
}
