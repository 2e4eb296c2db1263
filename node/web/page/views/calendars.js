// The calendars whose days recurring timers skip.

import { ask } from "../api.js";
import { h, live, update } from "../dom.js";
import { count, local, now } from "../format.js";
import { badge, button, card, field, form, heading, sure, table, tell } from "../parts.js";

/** @param {string} [text] */
const listOf = (text) => text?.split(",").map((item) => item.trim()).filter(Boolean);

export default function calendars() {
  const today = local(now()).slice(0, 10);
  const file = field("iCalendar file", "file", { type: "file", accept: ".ics,text/calendar" });
  const events = h("div");
  const list = live(async () => card("", table((await ask("calendars/list")).calendars ?? [], {
    Calendar: (c) => h("b", {}, c.name),
    Next: (c) => (c.warnings ? badge("no future dates", "warn")
      : /** @type {string[]} */ (c.days ?? []).filter((days) => days.slice(-10) >= today).slice(0, 5).map((days) => h("code.tag", {}, days))),
    "#Dates and ranges": (c) => count(c.days?.length),
    "#Actions": (c) => button("Delete", () => remove(c.name), "danger"),
  }, "No calendars.")), 0);

  /** @param {string} name @returns {Promise<void>} */
  async function remove(name) {
    if (await sure(`Delete ${name}? Recurring timers will no longer skip its days.`, "Delete it")) await ask("calendars/delete", { name }).then(list.refresh);
  }

  /** @param {Record<string, string>} values */
  async function save({ name, days, only, skip }) {
    const ical = await file.querySelector("input")?.files?.[0]?.text();
    const saved = await ask("calendars/put", { name, days: days?.split(/[\s,]+/).filter(Boolean), ical, only: listOf(only), skip: listOf(skip) });
    update(events, saved.events && card(`Events in ${name}`, table(saved.events, {
      Event: (e) => e.name,
      Kind: (e) => e.kind,
      First: (e) => e.first,
      Last: (e) => e.last,
      Included: (e) => (e.skipped ? "no" : "yes"),
    }, "")));
    tell("Saved.");
    await list.refresh();
  }

  return [
    heading("Calendars", "Lists of holidays. A recurring timer skips the days of the calendars that it names."),
    list,
    card("Create or replace a calendar", form("stack", save,
      h("div.halves", {}, field("Name", "name", { placeholder: "holidays", required: true }), file),
      h("div.halves", {}, field("Only events whose name or kind contains", "only", { placeholder: "public holiday" }),
        field("Skip events whose name or kind contains", "skip", { placeholder: "observance, valentine" })),
      field("Additional dates and ranges", "days", { placeholder: "2030-05-01, 2030-12-24..2030-12-26" }), h("button.primary", {}, "Save"))),
    events,
  ];
}
