// A form for the settings of a queue or a namespace.

import { h } from "./dom.js";
import { exactSpan } from "./format.js";
import { field, form, tell } from "./parts.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * @typedef {object} Setting
 * @property {string} label
 * @property {string} unset What counts while the field is empty.
 * @property {keyof typeof ZEROS} kind
 */

/** What takes a setting of each kind away. */
const ZEROS = { number: "0", rate: "0", duration: "0s", target: "none" };

/**
 * It saves only what was changed in it, so it does not undo what somebody else has set meanwhile.
 * @param {Record<string, Record<string, Setting>>} sections the settings by title and name
 * @param {Json} stored @param {(changes: Json) => Promise<unknown>} save
 */
export function settingsForm(sections, stored, save) {
  const settings = Object.values(sections).flatMap(Object.entries);
  /** @type {Json} */
  let shown = {};
  for (const [name, { kind }] of settings) shown[name] = kind === "duration" ? exactSpan(stored[name]) : stored[name];

  /** @param {Record<string, string>} values */
  async function submit(values) {
    const changed = settings.filter(([name]) => (values[name] ?? "") !== String(shown[name] ?? ""));
    await save(Object.fromEntries(changed.map(([name, setting]) => [name, values[name] ?? zeroOf(setting)])));
    shown = values;
    tell("Saved.");
  }

  /** @param {[string, Setting]} entry */
  const input = ([name, { label, unset }]) => field(label, name, { value: shown[name], placeholder: unset });
  return form("stack", submit, Object.entries(sections).map(([title, section]) => [
    h("h2", {}, title),
    h("div.filters.wide", {}, Object.entries(section).map(input)),
  ]), h("button.primary", {}, "Save"));
}

/** @param {Setting} setting */
const zeroOf = ({ kind }) => ZEROS[kind];
