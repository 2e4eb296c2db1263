// The pages of a list. The address has the cursor of a page, and as "skipped" how many rows come before it.

import { h } from "./dom.js";
import { count, counted } from "./format.js";
import { to } from "./parts.js";

export const PAGE_ROWS = 50;

/** A cursor only leads forward, so this has the address of the page before each page that was offered in this tab. */
const pageBefore = new Map();

/**
 * @typedef {object} Page
 * @property {string} noun What a row is, in the singular.
 * @property {number} rows
 * @property {string | number} [total] Undefined if it is not known.
 * @property {string} [nextCursor]
 */

/**
 * Says which rows are shown, and links to the pages around.
 * @param {string} view @param {Record<string, string>} params @param {Page} page
 */
export function pager(view, params, { noun, rows, total, nextCursor }) {
  const skipped = Number(params.skipped) || 0;
  const here = to(view, params);
  const next = nextCursor && to(view, { ...params, cursor: nextCursor, skipped: String(skipped + rows) });
  if (next) pageBefore.set(next, here);
  const links = {
    "First page": params.cursor && to(view, { ...params, cursor: "", skipped: "" }),
    "Previous page": pageBefore.get(here),
    "Next page": next,
  };
  const range = rows > 0 && (params.cursor || next) && `${count(skipped + 1)} to ${count(skipped + rows)}`;
  const summary = [range, total !== undefined && counted(total, noun)].filter(Boolean).join(" of ");
  return h("div.row.spread", {}, h("strong.total", {}, summary),
    h("div.row", {}, Object.entries(links).map(([text, href]) => href && h("a.button", { href }, text))));
}
