// The frame of the web UI: which view is shown, the namespace, the token, the colours and the keys.

import { address, call, listQueues, localZone, session } from "./api.js";
import { h, update } from "./dom.js";
import { count, short, sum } from "./format.js";
import { button, card, field, form, heading, notices, to } from "./parts.js";
import bulk from "./views/bulk.js";
import calendars from "./views/calendars.js";
import calls from "./views/calls.js";
import { clockBar } from "./views/clock.js";
import cluster from "./views/cluster.js";
import dead from "./views/dead.js";
import due from "./views/due.js";
import finished from "./views/finished.js";
import namespace from "./views/namespace.js";
import namespaces from "./views/namespaces.js";
import overview from "./views/overview.js";
import queue from "./views/queue.js";
import queues from "./views/queues.js";
import schedule from "./views/schedule.js";
import schedules from "./views/schedules.js";
import timer from "./views/timer.js";
import timers from "./views/timers.js";
import workers from "./views/workers.js";
import { warnings } from "./warnings.js";

/**
 * @typedef {object} View
 * @property {string} title
 * @property {(params: Record<string, string>) => import("./dom.js").Child} show
 * @property {string} [key] A view with a key is in the menu.
 * @property {string} [under] The entry of the menu that a view without a key belongs to.
 * @property {string[]} [alarms] Fields of a queue. The menu shows their sums over all queues, unless they are 0.
 */

/**
 * By their name in the address.
 * @type {Record<string, View>}
 */
const VIEWS = {
  overview: { title: "Overview", key: "o", show: overview },
  schedules: { title: "Schedules", key: "s", show: schedules },
  timers: { title: "Timers", key: "t", show: timers, alarms: ["failing", "missed"] },
  finished: { title: "Finished timers", under: "timers", show: finished },
  timer: { title: "Timer", under: "timers", show: timer },
  dead: { title: "Dead letters", key: "d", show: dead, alarms: ["dead"] },
  queues: { title: "Queues", key: "q", show: queues },
  queue: { title: "Queue", under: "queues", show: queue },
  workers: { title: "Workers", key: "w", show: workers },
  due: { title: "Forecast", key: "f", show: due },
  schedule: { title: "New timer", key: "n", show: schedule },
  bulk: { title: "Bulk jobs", key: "b", show: bulk },
  calendars: { title: "Calendars", key: "h", show: calendars },
  namespaces: { title: "Namespaces", key: "m", show: namespaces },
  namespace: { title: "Namespace", under: "namespaces", show: namespace },
  cluster: { title: "Cluster", key: "c", show: cluster },
  api: { title: "API", key: "a", show: calls },
};
const COUNT_EVERY_MS = 10000;

const [menu, main, known] = [h("nav", { "aria-label": "Views" }), h("main", { tabindex: -1 }), h("datalist", { id: "namespaces" })];
const brand = h("a.brand", {}, h("img", { src: "page/icon.svg", alt: "" }), h("span", {}, "Carillon"));
const chooser = field("Namespace", "namespace",
  { list: "namespaces", onfocus: suggestNamespaces, onchange: chooseNamespace });
const signOut = button("Sign out", () => useToken(""), "plain");
/** The queues that were last listed, and their namespace. */
let listed = { namespace: "", queues: /** @type {import("./api.js").Json[]} */ ([]) };

const viewName = () => (Object.hasOwn(VIEWS, address().view) ? address().view : "overview");
const menuEntry = () => VIEWS[viewName()].under ?? viewName();

function show() {
  const { params } = address();
  const view = VIEWS[viewName()];
  history.replaceState(null, "", to(viewName(), params)); // so that an address that is copied always has its namespace
  document.title = `${view.title} · ${session.namespace} · Carillon`;
  document.querySelector("dialog")?.close(); // its question was about the view that is left
  signOut.hidden = !session.token;
  brand.setAttribute("href", to("overview"));
  chooser.lastElementChild?.setAttribute("placeholder", session.namespace);
  showMenu();
  menu.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" }); // for a phone
  main.replaceChildren(h("div.stack", {}, clockBar(show), view.show(params)));
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  countAlarms();
}

function showMenu() {
  update(menu, Object.entries(VIEWS).map(([name, { title, key, alarms = [] }]) => key &&
    h("a", { href: to(name), "aria-current": name === menuEntry() && "page", "aria-keyshortcuts": key },
      h("span", {}, title), alarms.map(alarmBadge), h("kbd", { "aria-hidden": true }, key))));
}

/** @param {string} field */
function alarmBadge(field) {
  const total = listed.namespace === session.namespace ? sum(listed.queues.map((q) => q[field])) : 0;
  return total > 0 && h(`b.badge.${field === "missed" ? "warn" : "bad"}`, { title: `${count(total)} ${field}` }, short(total));
}

function countAlarms() {
  if (!document.hidden) listQueues().catch(() => {}); // the view tells why the node does not answer
}

/** @param {string} token */
function useToken(token) {
  session.token = token;
  show();
}

/** @param {string} why */
function askForToken(why) {
  if (main.querySelector(".locked")) return;
  main.replaceChildren(h("div.stack.locked", {}, heading("This cluster needs a token", "Create one with: carillon token create. The browser keeps it until you close this tab."),
    card("", form("stack", ({ token }) => useToken(token), session.token && h("p.problem", { role: "alert" }, why),
      field("Token", "token", { type: "password", required: true, pattern: "[ -~]+" }), h("button.primary", {}, "Sign in")))));
  main.querySelector("input")?.focus();
}

async function suggestNamespaces() {
  const { namespaces: all = [] } = await call("admin/listNamespaces").catch(() => ({ namespaces: [] })); // a user who is not an admin types the name
  update(known, all.map((/** @type {{name: string}} */ n) => h("option", { value: n.name })));
}

/** @param {{target: HTMLInputElement}} event */
function chooseNamespace({ target }) {
  location.assign(to(menuEntry(), { namespace: target.value.trim() }));
  target.value = ""; // a filled field would hide the other suggestions
}

function swapColours() {
  const dark = getComputedStyle(document.documentElement).colorScheme === "dark";
  document.documentElement.dataset.theme = localStorage.theme = dark ? "light" : "dark";
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.key === "Escape") main.focus({ preventScroll: true });
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest("input, textarea, select, dialog")) return;
  const name = Object.keys(VIEWS).find((name) => VIEWS[name].key === event.key);
  if (name) location.hash = to(name);
}

document.documentElement.dataset.theme = localStorage.theme ?? "";
const zone = h("small.zone", {}, `Times are in ${localZone}`);
const footer = h("footer", {}, button("Theme", swapColours, "plain"), signOut);
document.body.append(h("aside", {}, brand, chooser, known, menu, zone, footer), main, warnings, notices);
setInterval(countAlarms, COUNT_EVERY_MS);
addEventListener("counted", (event) => {
  listed = { namespace: session.namespace, queues: /** @type {CustomEvent} */ (event).detail };
  showMenu();
});
addEventListener("hashchange", show);
addEventListener("keydown", onKey);
addEventListener("locked", (event) => askForToken(/** @type {CustomEvent} */ (event).detail));
show();
