// What the views are built of.

import { session } from "./api.js";
import { h, update } from "./dom.js";
import { local, relative } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./api.js").Json} Json */

/**
 * The address of a view, in the present namespace unless the parameters name another.
 * @param {string} view @param {Record<string, string | undefined>} params
 */
export function to(view, params = {}) {
  const all = Object.entries({ namespace: session.namespace, ...params });
  return `#${view}?${new URLSearchParams(all.flatMap(([name, value]) => (value ? [[name, value]] : [])))}`;
}

/** @param {string} title @param {string} about @param {...Child} tools */
export const heading = (title, about, ...tools) => h("header", {}, h("div", {}, h("h1", {}, title), h("p.quiet", {}, about)), h("div.row", {}, tools));

/** @param {string} title @param {...Child} content */
export const card = (title, ...content) => h("section.card", {}, title && h("h2", {}, title), content);

/**
 * A card with something beside its title, such as a link or a figure.
 * @param {string} title @param {Child} aside @param {...Child} content
 */
export const cardWith = (title, aside, ...content) => card("", h("div.title", {}, h("h2", {}, title), aside), content);

/** @param {string} name @param {string} value @param {string} note @param {{href?: string, tone?: string}} options */
export const figure = (name, value, note, { href, tone = "" } = {}) =>
  h(`${href ? "a" : "div"}.card.figure.${tone}`, { href },
    h("span", {}, name), h("strong", {}, value), h("small", {}, note));

/** @param {Record<string, string>} links the addresses by their text @param {string} current */
export const tabs = (links, current) =>
  h("div.tabs", {}, Object.entries(links).map(([text, href]) => h("a", { href, "aria-current": text === current }, text)));

/** @param {string} text @param {string} tone good, warn, bad, info or none */
export const badge = (text, tone = "") => h(`span.badge.${tone}`, {}, text);

/** @param {string} id */
export const timerLink = (id) => h("a.name", { href: to("timer", { id }), title: id }, id);

/** @param {string} name */
export const queueLink = (name) => h("a.name", { href: to("queue", { name }), title: name }, name);

/**
 * The first two lines of an error or a note, which take no width from the other columns of a table. A click shows it all.
 * @param {string} [text] @param {string} kind its class
 */
export const excerpt = (text, kind = "error") => text && h(`code.excerpt.${kind}`, { title: text, tabindex: -1 }, text);

/** @param {Record<string, string>} pairs */
export const tags = (pairs = {}) => Object.entries(pairs).map(([key, value]) => h("code.tag", {}, `${key}=${value}`));

/**
 * @param {string} [instant]
 * @param {(instant: string) => string} [fromNow]
 */
export const time = (instant, fromNow = relative) =>
  instant && h("time", { datetime: instant }, local(instant).slice(0, 19), " ", h("small", {}, fromNow(instant)));

/** @param {...Child} content */
export const empty = (...content) => h("p.empty", {}, content);

/**
 * Names with their values; those without one are left out.
 * @param {Record<string, Child>} all
 */
export const facts = (all) => h("dl", {}, Object.entries(all).map(([name, value]) => [value].flat().some(Boolean) && [h("dt", {}, name), h("dd", {}, value)]));

/**
 * A column whose name begins with # holds numbers. On a phone each row becomes a block, with the names beside the values.
 * @param {Json[]} rows @param {Record<string, (row: Json) => Child>} columns @param {Child} [none] what stands there without rows
 */
export function table(rows, columns, none) {
  if (!rows.length) return empty(none);
  const all = Object.entries(columns).map(([name, cell]) => ({ name: name.replace("#", ""), kind: name[0] === "#" ? "number" : "", cell }));
  return h("table", {},
    h("thead", {}, h("tr", {}, all.map((c) => h(`th.${c.kind}`, { scope: "col" }, c.name)))),
    h("tbody", {}, rows.map((row) => h("tr", {}, all.map((c) => h(`td.${c.kind}`, { "data-name": c.name }, c.cell(row)))))));
}

/** @param {string} label @param {string} name @param {Json} attributes @param {string} tag */
export const field = (label, name, attributes = {}, tag = "input") =>
  h("label", {}, label, h(tag, { name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }));

/** @param {string} label @param {string} name @param {Record<string, string>} options by value @param {string} [chosen] */
export const choice = (label, name, options, chosen) =>
  h("label", {}, label, h("select", { name }, Object.entries(options).map(([value, text]) => h("option", { value, selected: value === chosen }, text))));

/**
 * What is filled in; single lines without the blanks around them.
 * @param {HTMLElement} form @returns {Record<string, string>}
 */
export function valuesOf(form) {
  const inputs = /** @type {HTMLInputElement[]} */ ([...form.querySelectorAll("[name]")]);
  return Object.fromEntries(inputs.map((i) => [i.name, i.type === "textarea" ? i.value : i.value.trim()]).filter(([, value]) => value));
}

/** @param {string} kind its class @param {(values: Record<string, string>) => unknown} submit @param {...Child} content */
export const form = (kind, submit, ...content) => h(`form.${kind}`, { onsubmit: acting((target) => submit(valuesOf(target))) }, content);

/**
 * A form whose values become the parameters of a view.
 * @param {string} view @param {() => unknown} refresh is called instead if they have not changed @param {...Child} fields
 */
export function searchForm(view, refresh, ...fields) {
  /** @param {Record<string, string>} values */
  const search = (values) => (location.hash === to(view, values) ? refresh() : location.assign(to(view, values)));
  /** @type {HTMLElement} */
  const more = button("More", () => more.parentElement?.classList.add("open"), "more"); // a phone hides the empty ones
  return card("", form("search", search, fields, h("button.primary", {}, "Find"), more));
}

/** @param {string} text @param {() => unknown} click @param {string} kind */
export const button = (text, click, kind = "") => h(`button.${kind}`, { type: "button", onclick: acting(click) }, text);

/**
 * A listener that runs once at a time, and tells what fails.
 * @param {(target: HTMLElement) => unknown} action
 */
function acting(action) {
  return async (/** @type {Event} */ event) => {
    event.preventDefault();
    const target = /** @type {HTMLElement & {busy: boolean}} */ (event.currentTarget);
    if (target.busy) return;
    target.busy = true;
    try {
      await action(target);
    } catch (error) {
      tell(/** @type {Error} */ (error).message, "bad");
    }
    target.busy = false;
  };
}

export const notices = h("div.notices", { role: "status" });

/** @param {string} text @param {string} tone */
export function tell(text, tone = "good") {
  const notice = h(`p.${tone}`, {}, text);
  notices.replaceChildren(notice);
  setTimeout(() => notice.remove(), tone === "good" ? 4000 : 12000);
}

/**
 * Asks before what cannot be undone.
 * @param {string} question @param {string} yes @returns {Promise<boolean>}
 */
export function sure(question, yes) {
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog.card", { "aria-label": question }, h("p", {}, question),
    h("div.row", {}, button("Back", () => dialog.close()), button(yes, () => dialog.close("yes"), "danger"))));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => {
    dialog.remove();
    resolve(dialog.returnValue === "yes");
  }));
}

/**
 * Asks for values. The dialog stays open, with the reason, if they are refused.
 * @param {string} title @param {string} yes @param {(values: Record<string, string>) => Promise<unknown>} submit
 * @param {...Child} content
 */
export function formDialog(title, yes, submit, ...content) {
  const problem = h("p.problem", { role: "alert" });
  /** @param {Record<string, string>} values */
  const attempt = (values) => submit(values).then(() => dialog.close(), (error) => update(problem, error.message));
  const buttons = h("div.row", {}, button("Back", () => dialog.close()), h("button.primary", {}, yes));
  const dialog = /** @type {HTMLDialogElement} */ (
    h("dialog.card", { "aria-label": title }, h("h2", {}, title), form("stack", attempt, content, problem, buttons)));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}
