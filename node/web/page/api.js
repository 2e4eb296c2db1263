// The calls of the contract, with the token and the namespace that the user has chosen.

/** @typedef {Record<string, any>} Json */

/**
 * The address has the view, its parameters and the namespace, so a link shows the same to everybody.
 * @returns {{view: string, params: Record<string, string>, namespace: string}}
 */
export function address() {
  const [view, ...query] = location.hash.slice(1).split("?");
  const { namespace, ...params } = Object.fromEntries(new URLSearchParams(query.join("?")));
  return { view, params, namespace: namespace || "default" };
}

/** The token lasts as long as the tab. */
export const session = {
  get token() { return sessionStorage.getItem("token") ?? ""; },
  set token(value) { sessionStorage.setItem("token", value); },
  get namespace() { return address().namespace; },
};

const TIMEOUT_MS = 15000;
/** These may have to read all far timers from disk. They get as long as the node gives them, or until their view is left. */
const SCANS = ["timers/list", "timers/count", "cluster/forecast", "jobs/plan", "jobs/start"];

/** @param {string} method @param {string} path @param {string} [body] @param {AbortSignal} [signal] */
export function send(method, path, body, signal) {
  const headers = { "Content-Type": "application/json", ...(session.token && { Authorization: `Bearer ${session.token}` }) };
  return fetch(`.${path}`, { method, body, headers, signal }).catch(() => {
    throw new Error(`The node at ${location.host} does not answer.`);
  });
}

/**
 * Makes a call, as "cluster/status".
 * @param {string} name @param {Json} request @param {AbortController} end ends it early @returns {Promise<Json>}
 */
export async function call(name, request = {}, end = new AbortController()) {
  const view = location.hash;
  let answered = false;
  const giveUp = () => {
    const stillWanted = !answered && SCANS.includes(name) && location.hash === view;
    if (stillWanted) setTimeout(giveUp, 1000);
    else end.abort();
  };
  setTimeout(giveUp, TIMEOUT_MS);
  const { token } = session;
  const response = await send("POST", `/v1/${name}`, JSON.stringify(request), end.signal).finally(() => (answered = true));
  const answer = await response.json().catch(() => ({ message: `The node answered with ${response.status} ${response.statusText}.` }));
  if (response.status === 401 && token === session.token) dispatchEvent(new CustomEvent("locked", { detail: answer.message }));
  if (!response.ok) throw new Error(answer.message);
  // The views that ask for these do so again and again, and show the warnings in place.
  const shownInPlace = name === "timers/preview" || name === "timers/listFinished";
  if (answer.warnings && !shownInPlace) dispatchEvent(new CustomEvent("warned", { detail: answer.warnings }));
  return answer;
}

/**
 * Makes a call about the chosen namespace.
 * @param {string} name @param {Json} request
 */
export const ask = (name, request = {}) => call(name, { namespace: session.namespace, ...request });

/**
 * All queues of the namespace, page by page. The menu takes its counts from each such list.
 * @returns {Promise<Json[]>}
 */
export async function listQueues() {
  const { namespace } = session;
  const pages = [];
  let cursor = "";
  do {
    const page = await call("queues/list", { namespace, cursor });
    pages.push(page.queues ?? []);
    cursor = page.nextCursor;
  } while (cursor);
  const queues = pages.flat();
  if (namespace === session.namespace) dispatchEvent(new CustomEvent("counted", { detail: queues }));
  return queues;
}

/** The feature level from which a cluster sorts lists by time. */
const SORTING_LEVEL = 4;
let level = 0;

/** False while an upgrade is not finished. A level never falls, so it is not asked for again once it is high enough. */
export async function sortsByTime() {
  if (level < SORTING_LEVEL) level = (await call("cluster/status")).level ?? 0;
  return level >= SORTING_LEVEL;
}

/**
 * Reads "a=1, b=2".
 * @param {string} text
 */
export function labelsOf(text = "") {
  return Object.fromEntries(text.split(",").map((pair) => pair.trim()).filter(Boolean).map((pair) => {
    const [key, ...value] = pair.split("=");
    if (!value.length) throw new Error(`The label "${pair}" needs a value, such as customer=7.`);
    return [key.trim(), value.join("=").trim()];
  }));
}

export const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * Gives a date without a zone this one.
 * @param {string} [text] @param {string} zone
 */
export const instantOf = (text, zone = localZone) => (/^\d{4}-\d\d-\d\d([ T][\d:.]+)?$/.test(text ?? "") ? `${text} ${zone}` : text);
