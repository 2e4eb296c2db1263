// The frame of the web UI: which view is shown, the namespace, the token, the colours and the keys.

import { call, session } from "./api.js";
import { h, update } from "./dom.js";
import { button, card, field, form, heading, notices, to } from "./parts.js";
import bulk from "./views/bulk.js";
import calendars from "./views/calendars.js";
import calls from "./views/calls.js";
import { clockBar } from "./views/clock.js";
import cluster from "./views/cluster.js";
import dead from "./views/dead.js";
import due from "./views/due.js";
import namespaces from "./views/namespaces.js";
import overview from "./views/overview.js";
import queue from "./views/queue.js";
import queues from "./views/queues.js";
import schedule from "./views/schedule.js";
import timer from "./views/timer.js";
import timers from "./views/timers.js";
import { warnings } from "./warnings.js";

/**
 * By their name in the address. Those with a key are in the menu.
 * @type {Record<string, {title: string, key?: string, show: (params: Record<string, string>) => import("./dom.js").Child}>}
 */
const VIEWS = {
  overview: { title: "Overview", key: "o", show: overview },
  timers: { title: "Timers", key: "t", show: timers },
  timer: { title: "Timer", show: timer },
  schedule: { title: "New timer", key: "n", show: schedule },
  due: { title: "Forecast", key: "f", show: due },
  queues: { title: "Queues", key: "q", show: queues },
  queue: { title: "Queue", show: queue },
  dead: { title: "Dead letters", key: "d", show: dead },
  bulk: { title: "Bulk jobs", key: "b", show: bulk },
  calendars: { title: "Calendars", key: "h", show: calendars },
  namespaces: { title: "Namespaces", key: "m", show: namespaces },
  cluster: { title: "Cluster", key: "c", show: cluster },
  api: { title: "API", key: "a", show: calls },
};

const [menu, main, known] = [h("nav", { "aria-label": "Views" }), h("main", { tabindex: -1 }), h("datalist", { id: "namespaces" })];
const signOut = button("Sign out", () => useToken(""), "plain");

function show() {
  const [name, query] = location.hash.slice(1).split("?");
  const view = Object.hasOwn(VIEWS, name) ? VIEWS[name] : VIEWS.overview;
  document.title = `${view.title} · Carillon`;
  document.querySelector("dialog")?.close(); // its question was about the view that is left
  signOut.hidden = !session.token;
  update(menu, Object.entries(VIEWS).map(([name, v]) => v.key &&
    h("a", { href: to(name), "aria-current": v === view && "page", "aria-keyshortcuts": v.key }, v.title, h("kbd", { "aria-hidden": true }, v.key))));
  main.replaceChildren(h("div.stack", {}, clockBar(show), view.show(Object.fromEntries(new URLSearchParams(query)))));
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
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
  session.namespace = target.value.trim();
  [target.value, target.placeholder] = ["", session.namespace]; // a filled field would hide the other suggestions
  show();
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
document.body.append(h("aside", {},
  h("a.brand", { href: to("overview") }, h("img", { src: "page/icon.svg", alt: "" }), h("span", {}, "Carillon")),
  field("Namespace", "namespace", { placeholder: session.namespace, list: "namespaces", onfocus: suggestNamespaces, onchange: chooseNamespace }), known,
  menu, h("footer", {}, button("Theme", swapColours, "plain"), signOut)), main, warnings, notices);
addEventListener("hashchange", show);
addEventListener("keydown", onKey);
addEventListener("locked", (event) => askForToken(/** @type {CustomEvent} */ (event).detail));
show();
